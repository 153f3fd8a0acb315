/*
 * Configuration consensus: no revision number has two values, and the surviving servers can
 * always commit a change.
 *
 * docs/internals/consensus.md has the rules, and flip/cluster/consensus implements them. Each rule can be
 * disabled (-D NO_...), and Spin must then find a violated assertion.
 *
 * Ballots. A proposer sends each acceptor one request; the request and its response may arrive late
 * or never. A crashed proposer is one whose last request never arrives, so proposers need no state,
 * and there are as many concurrent proposers as ballots.
 *
 * Disks. A vote belongs to a disk, and each server may lose its first one. Bit s stands for the
 * first disk, and bit s + SERVERS for the second. An empty disk has no revision.
 *
 * Survivors. In every state, survive() computes the outcome if nothing else happened, both with all
 * servers up and with each one down. It does not change the state.
 *
 * Voters. Exclusive systems use the same member lists. An owner may rely for one lease on the grants
 * of a majority of an earlier list, so the majorities of all lists within a lease must intersect.
 */

#ifndef SERVERS
#define SERVERS  3
#endif
#ifndef BALLOTS
#define BALLOTS  2
#endif
#ifndef LOSSES
#define LOSSES   0              /* the total number of disks lost */
#endif
#ifndef AT_FIRST
#define AT_FIRST ((1 << SERVERS) - 1)   /* the members, as bits; 0: there is no revision yet */
#endif

#define START    (BALLOTS + 1)  /* the first document; the others are named after their ballots */
#define ERA      (BALLOTS + 2)  /* the revision number of a forced reconfiguration */
#define ids(disks) (((disks) | (disks) >> SERVERS) & ((1 << SERVERS) - 1))
#ifdef NO_DISKS
#define disk(s)  (1 << (s))     /* a returning server votes even if it lost its state */
#else
#define disk(s)  (1 << ((s) + SERVERS * lost[s]))
#endif

/* Guard against vacuous proofs: with -D SEEK=k, the checker must reach state k. */
#define FINISHED 1
#define LEFT     2
#define RETURNED 3
#ifdef SEEK
#define reach(k) assert(k != SEEK)
#else
#define reach(k) skip
#endif

byte number[SERVERS];           /* of the revision that is active on this server */
byte promised[SERVERS];         /* the highest ballot promised for the next revision */
byte accepted[SERVERS];         /* the last ballot whose document it accepted */
bit lost[SERVERS];              /* whether it lost its first disk */
byte losses;

byte about[BALLOTS + 1];        /* the number to be decided; 0: not begun */
byte acceptors[BALLOTS + 1];          /* the acceptors, as disks */
byte need[BALLOTS + 1];         /* the size of their quorum */
byte responded[BALLOTS + 1];        /* those that promised, and then those that accepted */
byte found[BALLOTS + 1];        /* the highest ballot that had been accepted there */
byte value[BALLOTS + 1];        /* the document, once there are enough promises */

byte members[BALLOTS + 2];      /* of a document: the disks with a vote */
byte called[BALLOTS + 2];       /* its number */
byte decided[3 * ERA];          /* the document with a number */
byte last;                      /* the highest of these numbers */
byte voters;                    /* the oldest list that a lease may still rely on */

byte i, j, k, n, m, set, base, top, best;       /* for one step only: all 0 between steps */
bool spread;
#define over     i = 0; j = 0; k = 0; n = 0; m = 0; set = 0; base = 0; top = 0; best = 0; spread = 0

inline count(disks, sum) {
	sum = 0;
	for (i : 0 .. 2 * SERVERS - 1) { sum = sum + ((disks) >> i & 1) }
}

/* Compute the acceptors (`set`) and their quorum (`n`) for the members `base`. */
inline find_acceptors() {
	count(base, n);
	n = n / 2 + 1;
	set = base;
#ifndef NO_LOSS
	for (i : 0 .. SERVERS - 1) { set = set & ~(lost[i] << i) };
	count(set, m);
	if
	:: m == 0 || m >= n -> set = base
	:: else ->
#ifdef NO_LAST
		n = 1                                   /* any one of them */
#else
		n = m
#endif
	fi
#endif
}

/* Commit a document, and assert that no other document has its number. */
inline decide(d) {
	assert(decided[called[d]] == 0 || decided[called[d]] == d);
	decided[called[d]] = d;
	if
	:: called[d] / ERA > last / ERA || last == 0 ->
		voters = ids(members[d]);               /* they grant nothing for a lease */
		if :: last > 0 -> reach(LEFT) :: else fi
	:: called[d] > last && called[d] / ERA == last / ERA && last > 0 ->
		count(voters, n);
		count(ids(members[d]), m);
		count(voters | ids(members[d]), j);
		assert(n / 2 + m / 2 + 2 > j)
	:: else
	fi;
	if :: called[d] > last -> last = called[d] :: else fi
}

/* Choose the change that a new document makes to the members `base`. */
inline amend() {
	select(j : 0 .. SERVERS);
	if
	:: j == SERVERS
#ifdef LEAVING
	:: j < SERVERS && base != disk(j) -> base = base & ~disk(j)
#else
	/* Server j joins, possibly with a new disk. */
	:: j < SERVERS ->
		if :: base >> j & lost[j] -> reach(RETURNED) :: else fi;
		base = base & ~(1 << j) | disk(j)
#endif
	:: else
	fi
}

/* One request to server s in ballot b. */
proctype request(byte s, b) {
end:	do
	/* Propose: to all members, or to the survivors if the disk losses are known. */
	:: atomic { about[b] == 0 && number[s] > 0 ->
		about[b] = number[s] + 1;
		base = members[decided[number[s]]];
		if
		:: d_step { find_acceptors() }
		:: losses > 0 -> d_step { count(base, n); n = n / 2 + 1; set = base }
		fi;
		acceptors[b] = set; need[b] = n;
		over }

#if AT_FIRST == 0
	/* The first revision needs all servers, and none of them may have a revision. */
	:: d_step { about[b] == 0 && number[s] == 0 ->
		for (i : 0 .. SERVERS - 1) { top = top + number[i]; set = set | disk(i) };
#ifdef NO_FIRST
		about[b] = 1; acceptors[b] = set; need[b] = SERVERS / 2 + 1;
#else
		if :: top == 0 -> about[b] = 1; acceptors[b] = set; need[b] = SERVERS :: else fi;
#endif
		over }
#endif

	/* Promise. With a quorum of promises, a document is proposed. */
	:: atomic { about[b] == number[s] + 1 && !value[b] && promised[s] < b && acceptors[b] & disk(s) ->
		promised[s] = b;
		responded[b] = responded[b] | disk(s);
#ifndef NO_FINISH
		if :: accepted[s] > found[b] -> found[b] = accepted[s] :: else fi;
#endif
		count(responded[b], m);
		if
		:: m < need[b]
		:: m >= need[b] && found[b] > 0 -> value[b] = value[found[b]]; reach(FINISHED)
		:: m >= need[b] && found[b] == 0 ->
			value[b] = b;
			called[b] = about[b];
			base = acceptors[b];
			if
			:: about[b] > 1 ->
				set = members[decided[about[b] - 1]];
				if :: base != set -> called[b] = (about[b] / ERA + 1) * ERA :: else fi;
				amend();
#ifdef NO_STEPS
				amend();                        /* two at once */
#endif
#ifndef NO_WAIT
				/* The voters may change only one lease after their last change. */
				if
				:: ids(base) != ids(set) && ids(set) != voters && called[b] % ERA > 0 -> base = set
				:: else
				fi
#endif
			:: else
			fi;
			members[b] = base
		fi;
		if :: value[b] > 0 -> responded[b] = 0; found[b] = 0 :: else fi;
		over }

	/* Accept. */
	:: d_step { about[b] == number[s] + 1 && value[b] && promised[s] <= b && accepted[s] != b && acceptors[b] & disk(s) ->
		promised[s] = b;
		accepted[s] = b;
		responded[b] = responded[b] | disk(s);
		count(responded[b], m);
		if :: m >= need[b] -> decide(value[b]) :: else fi;
		over }
	od
}

#define adopt(s, revision) number[s] = revision; promised[s] = 0; accepted[s] = 0

proctype server(byte s) {
end:	do
	/* Learn a committed revision. */
	:: atomic { number[s] < last ->
		select(n : 1 .. last);
		if :: n > number[s] && decided[n] > 0 -> adopt(s, n) :: else fi;
		over }
	/* Lose the disk. */
	:: atomic { losses < LOSSES && !lost[s] -> lost[s] = true; losses++; adopt(s, 0) }
#ifdef NO_WRITING
	/* Restart, and forget everything except the active revision. */
	:: atomic { promised[s] > 0 -> adopt(s, number[s]) }
#endif
	od
}

#ifdef NO_FETCHING
#define follows(s) (number[s] == top)   /* a server that was offline never catches up */
#else
#define follows(s) true
#endif

/* The running servers: all except x and those that stopped after their removal. */
#define out(s)   (number[s] == last && !(ids(members[decided[last]]) >> (s) & 1))
#ifdef LEAVING
#ifdef NO_PATIENCE
#define here(s)  ((s) != x && !out(s))
#else
#define here(s)  ((s) != x && !(spread && out(s)))      /* once a majority runs that revision */
#endif
#else
#define here(s)  ((s) != x)
#endif

/* Assert that a quorum of the acceptors for `base` is running. */
inline agree(x) {
	find_acceptors();
	m = 0;
	for (j : 0 .. SERVERS - 1) { if :: here(j) && set & disk(j) && follows(j) -> m++ :: else fi };
	assert(m >= n)
}

/* Require a quorum: with all servers up if any disk is left, and without x if there are at least
 * three members and no disk is lost. */
inline due(x) {
	count(base, n);
	m = 0;
	for (j : 0 .. SERVERS - 1) { m = m + ((base & disk(j)) > 0) };
	if :: (x == SERVERS && m > 0) || (m == n && n > 2) -> agree(x) :: else fi
}

/* Assert that the running servers can commit a change without x, if nothing else happens. */
inline survive(x) {
	top = 0; best = 0;
	for (j : 0 .. SERVERS - 1) { if :: here(j) && number[j] > top -> top = number[j] :: else fi };
	if
	:: top > 0 ->
		base = members[decided[top]];
		for (j : 0 .. SERVERS - 1) {
			if
			:: here(j) && number[j] == top && base & disk(j) && accepted[j] > best -> best = accepted[j]
			:: else
			fi
		};
		due(x);
		/* An accepted value is completed first. */
#ifdef NO_TRUST
		assert(best == 0);                      /* a server rejects it, which blocks all other proposals */
#endif
		if :: best > 0 -> base = members[value[best]]; due(x) :: else fi
	:: else
	fi
}

proctype survivors() {
end:	do
	:: d_step { last > 0 ->
		base = members[decided[last]];
		count(base, n);
		for (j : 0 .. SERVERS - 1) { m = m + (number[j] == last && ids(base) >> j & 1) };
		spread = (m > n / 2);
		k = (n > 2 -> 0 : SERVERS);             /* of two members none may be missing */
		do :: k <= SERVERS -> survive(k); k++ :: else -> break od;
		/* With all servers up, replaced disks regain their votes; then any one of three may fail. */
#ifndef NO_RETURN
		for (j : 0 .. SERVERS - 1) { if :: base >> j & lost[j] -> base = base & ~(1 << j) | disk(j) :: else fi };
#endif
		count(base, n);
		if :: top > 0 && n > 2 -> for (k : 0 .. SERVERS - 1) { agree(k) } :: else fi;
		over }
	/* A lease has passed since a majority activated the last revision. */
	:: d_step { last > 0 && voters != ids(members[decided[last]]) ->
		base = members[decided[last]];
		count(base, n);
		for (j : 0 .. SERVERS - 1) { m = m + (number[j] == last && ids(base) >> j & 1) };
		if :: m > n / 2 -> voters = ids(base) :: else fi;
		over }
	od
}

init { atomic {
	if
	:: AT_FIRST > 0 ->
		last = 1; decided[1] = START; called[START] = 1; members[START] = AT_FIRST; voters = AT_FIRST;
		for (i : 0 .. SERVERS - 1) { number[i] = 1 }
	:: else
	fi;
	run survivors();
	for (i : 0 .. SERVERS - 1) {
		run server(i);
		for (j : 1 .. BALLOTS) { run request(i, j) }
	};
	over
} }
