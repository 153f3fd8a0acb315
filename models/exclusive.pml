/*
 * One data point of an exclusive system never has two owners.
 *
 * docs/internals/leases.md has the protocol and its rules E1 to E12, and README.md in this
 * directory explains how to run the model. Each rule can be disabled (-D NO_E...), and Spin must
 * then find the assertion in claimant() violated.
 *
 * Messages. A message that was sent stays deliverable: it may arrive at once, late, out of order,
 * twice or never. The network therefore needs no state. A request may be in flight once its number
 * was claimed, and a release once it was withdrawn. A claimant that pursues a number sends requests
 * continuously, and the network loses nearly all of them. An answer carries the lease that remains,
 * counted from when its request was sent.
 *
 * Time. A tick is one of the fastest clock within the assumed drift, and LEASE is the configured
 * lease on the slowest one: lease x (1+r)/(1-r). Events that may happen early (a faster claimant, a
 * slower voter, a voluntary release) are nondeterministic choices. Only events with a deadline stop
 * the clock: see due().
 *
 * Processes. A frozen, slow or dead daemon is one that is not scheduled; its guard is always
 * scheduled in time. A killed daemon releases, withdraws and claims with a new number; a host that
 * is powered off releases at once. A node that is both claimant and voter is modelled as one of
 * each, whose messages and faults happen to coincide.
 *
 * Fencing. With -D FENCE, no process has to act in time, and `down` may never start or end. Only
 * the watchdog device stops the clock (E12). Its holder may die, and be replaced, at any moment.
 */

#ifndef VOTERS
#define VOTERS    3
#endif
#ifndef CLAIMANTS
#define CLAIMANTS 2
#endif
#ifndef CLAIMS
#define CLAIMS    2             /* the claim numbers per claimant: 1, 2, ... */
#endif
#ifndef LEASE
#define LEASE     3
#endif
#ifndef HOOK
#define HOOK      1             /* how long `down` may take: the margin of E5 */
#endif
#ifndef QUORUM
#define QUORUM    (VOTERS / 2 + 1)
#endif

#ifdef NO_E3_DRIFT
#define WAIT      (LEASE - 1)   /* the lease as configured, on the fastest clock */
#else
#define WAIT      LEASE
#endif
#define TIMEOUT   1             /* of the watchdog device */
#ifdef NO_E12_CLOSE
#define BUDGET    TIMEOUT
#else
#define BUDGET    (2 * TIMEOUT) /* the lease that a keepalive requires */
#endif
#ifdef NO_E5_MARGIN
#define MARGIN    0
#elif defined(FENCE)
#define MARGIN    (BUDGET - 1)
#else
#define MARGIN    HOOK
#endif

#define NO_OWNER    CLAIMANTS
#define SILENT    (CLAIMANTS + 1)       /* lost its disk, and waits */

/* Guard against vacuous proofs: with -D SEEK=k, the checker must reach state k. */
#define HELD        1
#define RENEWED     2
#define EXPIRED     3
#define TAKEN_OVER  4
#define HANDED_OVER 5
#define RESTARTED   6
#define LOST_DISK   7
#define FENCED      8
#define SLOW_DOWN   9
#ifdef SEEK
#define reach(k)  assert(k != SEEK)
bool stolen, dropped, read, wiped;      /* events at the voters since the start */
bool was_reset;                         /* a watchdog device has expired */
bool had[CLAIMANTS];                    /* it has served */
#define mark(flag) flag = true
#else
#define reach(k)  skip
#define mark(flag) skip
#endif

mtype = { gone, served, going };        /* `alive` not started; started; `down` started */

byte number[CLAIMANTS];                 /* the number of the last claim */
bool pursued[CLAIMANTS];                /* ... which is neither withdrawn nor released */
byte released[CLAIMANTS];               /* the highest number that was released */
mtype serving[CLAIMANTS] = gone;
byte left[CLAIMANTS];                   /* served: until the lease ends; going: until `down` ends */

#ifdef FENCE
bool armed[CLAIMANTS], held[CLAIMANTS]; /* the device counts down; a process has it open */
byte fuse[CLAIMANTS];                   /* until it resets the host */
#define feed(c)   armed[c] = true; fuse[c] = TIMEOUT
#define disarm(c) armed[c] = false; held[c] = false; fuse[c] = 0
#ifdef NO_E12_RULE
#define allowed(c) true
#else
#define allowed(c) (left[c] >= BUDGET)
#endif
#endif

byte owner[VOTERS] = NO_OWNER;            /* the claimant that has the grant */
byte granted[VOTERS];                   /* that claim's number */
byte waited[VOTERS];                    /* since the last positive answer, up to WAIT + 1 */

typedef Answers { byte left[VOTERS] };  /* the remaining lease of the newest answer */
Answers answer[CLAIMANTS];

#if defined(NO_E2_SENDING) || defined(NO_E2_CURRENT) || defined(NO_E5_AGE)
typedef Bits { bool by[VOTERS] };
Bits once[CLAIMANTS];                   /* this voter answered this number, some time ago */
#define remember(c, v, x) once[c].by[v] = x
#else
#define remember(c, v, x) skip
#endif

byte i, j, n, age, best, count;         /* for one step only: all 0 between steps */
#define over  i = 0; j = 0; n = 0; age = 0; best = 0; count = 0

#define waiting(v)  (waited[v] <= WAIT)
#ifdef NO_E3_RECORD
#define kept(v)     (waiting(v) && serving[owner[v]] != gone)   /* by the owner's newest record */
#else
#define kept(v)     waiting(v)
#endif
#ifdef NO_E4_MARK
#define patient(v)  true                /* one more restart finds an empty but valid disk */
#else
#define patient(v)  !waiting(v)
#endif

/* Set `best` to the remaining lease that a quorum of answers covers. */
inline weigh(c) {
	best = LEASE;
	do
	:: best > 0 ->
		count = 0;
		for (j : 0 .. VOTERS - 1) { count = count + (answer[c].left[j] >= best) };
		if :: count >= QUORUM -> break :: else -> best-- fi
	:: else -> break
	od
#ifdef NO_E5_AGE
	count = 0;
	for (j : 0 .. VOTERS - 1) { count = count + once[c].by[j] };
	if :: count >= QUORUM && best <= MARGIN -> best = MARGIN + 1 :: else fi
#endif
}

/* A positive answer to number n leaves voter v. It counts only for the current number (E2). */
inline say_yes(c, v) {
	if
	:: pursued[c] && n == number[c] ->
		remember(c, v, true);
		if :: LEASE - age > answer[c].left[v] -> answer[c].left[v] = LEASE - age :: else fi
	:: else
	fi
}

/* E1 to E4: a voter handles a request. */
inline judge(c, v) {
	if
	:: owner[v] == SILENT -> skip
	:: owner[v] == c && granted[v] > n -> skip              /* a stale request */
#ifdef NO_E2_CURRENT
	:: owner[v] < NO_OWNER && owner[v] != c && once[c].by[v] -> say_yes(c, v)
#endif
	:: owner[v] < NO_OWNER && owner[v] != c && kept(v) -> skip
	:: else ->
		if :: owner[v] < NO_OWNER && owner[v] != c -> mark(stolen) :: else fi;
		owner[v] = c; granted[v] = n; waited[v] = 0;
		say_yes(c, v)
	fi
}

/* Deliver claimant c's messages to voter v: in any order, late, twice or never. */
active [CLAIMANTS * VOTERS] proctype link() {
	byte c = _pid / VOTERS, v = _pid % VOTERS;
	do
	:: atomic { number[c] > 0 ->
		select(n : 1 .. number[c]);
		if
		:: pursued[c] && n == number[c] -> select(age : 0 .. LEASE)
		:: else -> age = 0
		fi;
		d_step { judge(c, v); over } }
	:: atomic { owner[v] == c && released[c] > 0 ->
		select(n : 1 .. released[c]);
#ifndef NO_E1_NUMBER
		if :: granted[v] > n -> goto late :: else fi;   /* a reordered release */
#endif
		owner[v] = NO_OWNER; granted[v] = 0; waited[v] = 0;
		mark(dropped);
late:		over }
#ifdef NO_E2_SENDING
	:: atomic { once[c].by[v] -> remember(c, v, false); answer[c].left[v] = LEASE }
#endif
	od
}

active [CLAIMANTS] proctype claimant() {
	byte c = _pid - CLAIMANTS * VOTERS;
	do
	:: atomic { !pursued[c] && serving[c] == gone && number[c] < CLAIMS ->
#ifdef NUMBERS_REUSED
		number[c] = 1;                                  /* it forgot its earlier numbers */
#else
		number[c]++;
#endif
		pursued[c] = true }

	/* Start `alive`, or extend the deadline (E5). */
#ifdef FENCE
	:: atomic { pursued[c] ->
#else
	:: atomic { pursued[c] && serving[c] != going ->
#endif
		d_step { weigh(c);
		if
		:: serving[c] == gone && best > MARGIN ->
			serving[c] = served;
			left[c] = best;
#if defined(FENCE) && !defined(NO_E12_ARM)
			feed(c); held[c] = true;
#endif
			count = 0;
			for (j : 0 .. CLAIMANTS - 1) { count = count + (serving[j] != gone) };
			assert(count == 1);                     /* mutual exclusion */
			reach(HELD);
#ifdef SEEK
			if
			:: had[1 - c] && !read && !wiped && stolen && !released[1 - c] -> reach(TAKEN_OVER)
			:: had[1 - c] && !read && !wiped && !stolen && dropped -> reach(HANDED_OVER)
			:: had[1 - c] && read && !wiped -> reach(RESTARTED)
			:: had[1 - c] && !read && wiped -> reach(LOST_DISK)
			:: else
			fi;
			if :: had[1 - c] && was_reset && !released[1 - c] -> reach(FENCED) :: else fi;
			had[c] = true;
#endif
		:: serving[c] == served && best > left[c] ->
			left[c] = best;
			reach(RENEWED)
#ifdef FENCE
		:: serving[c] == going && best > left[c] ->
			left[c] = best;
			reach(SLOW_DOWN)
#endif
		:: else
		fi;
		over } }

#ifdef FENCE
	/* `down` starts, and succeeds. */
	:: atomic { serving[c] == served ->
#ifdef NO_E12_RELEASE
		disarm(c);
#endif
		serving[c] = going }
	:: atomic { serving[c] == going -> serving[c] = gone; left[c] = 0; disarm(c) }

	/* The holder sends a keepalive, or dies, which sends one too. A successor opens the device. */
	:: atomic { held[c] && allowed(c) -> feed(c) }
#ifdef NO_E12_MAGIC
	:: atomic { held[c] -> disarm(c) }
#else
	:: atomic { held[c] -> feed(c); held[c] = false }
#endif
#ifdef NO_E12_OPEN
	:: atomic { armed[c] && !held[c] -> feed(c); held[c] = true }
#else
	:: atomic { armed[c] && !held[c] && allowed(c) -> feed(c); held[c] = true }
#endif

	/* The device resets the host. */
	:: atomic { armed[c] && fuse[c] == 0 ->
		serving[c] = gone; left[c] = 0; disarm(c);
		mark(was_reset) }
#else
	/* Start `down`, voluntarily or at the guard's deadline. */
	:: atomic { serving[c] == served ->
		if :: left[c] <= MARGIN -> reach(EXPIRED) :: else fi;
		serving[c] = going;
		left[c] = HOOK }
	:: atomic { serving[c] == going -> serving[c] = gone; left[c] = 0 }
#endif

	/* Release, or withdraw (E6): from now on nothing counts for this number. */
	:: atomic { pursued[c] && serving[c] == gone ->
		pursued[c] = false;
		released[c] = number[c];
		d_step { for (j : 0 .. VOTERS - 1) { answer[c].left[j] = 0; remember(c, j, false) }; over } }
	od
}

active [VOTERS] proctype voter() {
	byte v = _pid - CLAIMANTS * VOTERS - CLAIMANTS;
	do
	/* Restarted with its disk: as if it had answered just now (E4). */
	:: atomic { owner[v] < NO_OWNER ->
#ifdef NO_E1_DISK
		owner[v] = NO_OWNER; granted[v] = 0; waited[v] = 0;
#elif defined(NO_E4_WAIT)
		waited[v] = WAIT + 1;
#else
		waited[v] = 0;
#endif
		mark(read) }
	/* Restarted without its disk: it holds down. */
	:: atomic { owner[v] != SILENT || waited[v] > 0 ->
#ifdef NO_E4_SILENCE
		owner[v] = NO_OWNER; granted[v] = 0; waited[v] = 0;
#else
		owner[v] = SILENT; granted[v] = 0; waited[v] = 0;
#endif
		mark(wiped) }
	/* Resumes voting, with an empty disk. */
	:: atomic { owner[v] == SILENT && patient(v) -> owner[v] = NO_OWNER; waited[v] = 0 }
	od
}

/* The guard acts in time, regardless of the daemon (E10), and `down` ends in time. */
#ifdef FENCE
#define due(c) (armed[c] && fuse[c] == 0)
#elif defined(NO_E10)
#define due(c) (serving[c] == going && left[c] == 0)
#else
#define due(c) ((serving[c] == served && left[c] <= MARGIN) || (serving[c] == going && left[c] == 0))
#endif

active proctype time() {
	do
	:: d_step {
		!due(0) && !due(CLAIMANTS - 1) && !due(CLAIMANTS / 2) ->
		for (i : 0 .. CLAIMANTS - 1) {
			if :: left[i] > 0 -> left[i]-- :: else fi;
#ifdef FENCE
			if :: fuse[i] > 0 -> fuse[i]-- :: else fi;
#endif
			for (j : 0 .. VOTERS - 1) {
				if :: answer[i].left[j] > 0 -> answer[i].left[j]-- :: else fi
			}
		};
		for (j : 0 .. VOTERS - 1) {
			if :: owner[j] != NO_OWNER && waiting(j) -> waited[j]++ :: else fi
		};
		over }
	od
}
