/*
 * What all servers agree on: can there be two revisions with one number, and can those who
 * are left still get a change made?
 *
 * docs/internals/consensus.md has the rules, flip/consensus follows them. Each can be left out (-D NO_...),
 * and then an assertion must be found broken.
 *
 * Ballots. Whoever proposes asks each of those who decide once; the question may arrive late or
 * never, as may the answer. A proposer that died is one whose last question never arrives, so
 * proposers need no state, and as many of them are at work at once as there are ballots.
 *
 * Disks. A vote belongs to a disk, and each server may lose its first one: bit s stands for that,
 * bit s + SERVERS for its second. An empty disk knows of no revision.
 *
 * Survivors. In every state it is worked out what would come of it if nothing else happened, with
 * all servers there and with each one switched off: see survive(). That changes nothing.
 *
 * Voters. Exclusive systems go by the same lists. An owner may live for a lease on what a majority
 * of an earlier one granted, so the majorities of all lists within a lease have to meet.
 */

#ifndef SERVERS
#define SERVERS  3
#endif
#ifndef BALLOTS
#define BALLOTS  2
#endif
#ifndef LOSSES
#define LOSSES   0              /* disks, in all */
#endif
#ifndef AT_FIRST
#define AT_FIRST ((1 << SERVERS) - 1)   /* the members, as bits; 0: there is no revision yet */
#endif

#define START    (BALLOTS + 1)  /* the first document; the others are called as their ballots */
#define ERA      (BALLOTS + 2)  /* the number of what is decided by those who are left */
#define ids(disks) (((disks) | (disks) >> SERVERS) & ((1 << SERVERS) - 1))
#ifdef NO_DISKS
#define disk(s)  (1 << (s))     /* whoever comes back has a vote, whatever it forgot */
#else
#define disk(s)  (1 << ((s) + SERVERS * lost[s]))
#endif

/* What is never reached proves nothing: with -D SEEK=k the checker must get to k. */
#define FINISHED 1
#define LEFT     2
#define RETURNED 3
#ifdef SEEK
#define reach(k) assert(k != SEEK)
#else
#define reach(k) skip
#endif

byte number[SERVERS];           /* of the revision in force here */
byte promised[SERVERS];         /* the highest ballot about the one after it */
byte accepted[SERVERS];         /* the last ballot of which it accepted the document */
bit lost[SERVERS];              /* its first disk */
byte losses;

byte about[BALLOTS + 1];        /* the number to be decided; 0: not begun */
byte who[BALLOTS + 1];          /* the disks that decide */
byte need[BALLOTS + 1];         /* how many of them */
byte heard[BALLOTS + 1];        /* those that promised, and then those that accepted */
byte found[BALLOTS + 1];        /* the highest ballot that had been accepted there */
byte value[BALLOTS + 1];        /* the document, once there are enough promises */

byte members[BALLOTS + 2];      /* of a document: the disks with a vote */
byte called[BALLOTS + 2];       /* its number */
byte decided[3 * ERA];          /* the document with a number */
byte last;                      /* the highest of these numbers */
byte voters;                    /* the oldest list by which somebody may live yet */

byte i, j, k, n, m, set, base, top, best;       /* for one step only: all 0 between steps */
bool spread;
#define over     i = 0; j = 0; k = 0; n = 0; m = 0; set = 0; base = 0; top = 0; best = 0; spread = 0

inline count(disks, sum) {
	sum = 0;
	for (i : 0 .. 2 * SERVERS - 1) { sum = sum + ((disks) >> i & 1) }
}

/* Of the members `base`: who decides (`set`), and how many of them it takes (`n`). */
inline convene() {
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

/* A document gets its number, and is the only one that ever does. */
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

/* What a new document says of the members `base`, whatever else it says. */
inline amend() {
	select(j : 0 .. SERVERS);
	if
	:: j == SERVERS
#ifdef LEAVING
	:: j < SERVERS && base != disk(j) -> base = base & ~disk(j)
#else
	/* It comes in, maybe with another disk than before. */
	:: j < SERVERS ->
		if :: base >> j & lost[j] -> reach(RETURNED) :: else fi;
		base = base & ~(1 << j) | disk(j)
#endif
	:: else
	fi
}

/* One question to server s in ballot b. */
proctype question(byte s, b) {
end:	do
	/* Propose: to all members, or to those who are left, if that is known. */
	:: atomic { about[b] == 0 && number[s] > 0 ->
		about[b] = number[s] + 1;
		base = members[decided[number[s]]];
		if
		:: d_step { convene() }
		:: losses > 0 -> d_step { count(base, n); n = n / 2 + 1; set = base }
		fi;
		who[b] = set; need[b] = n;
		over }

#if AT_FIRST == 0
	/* The first one takes all servers, and none of them knows of a revision. */
	:: d_step { about[b] == 0 && number[s] == 0 ->
		for (i : 0 .. SERVERS - 1) { top = top + number[i]; set = set | disk(i) };
#ifdef NO_FIRST
		about[b] = 1; who[b] = set; need[b] = SERVERS / 2 + 1;
#else
		if :: top == 0 -> about[b] = 1; who[b] = set; need[b] = SERVERS :: else fi;
#endif
		over }
#endif

	/* Promise. When enough have done so a document is proposed. */
	:: atomic { about[b] == number[s] + 1 && !value[b] && promised[s] < b && who[b] & disk(s) ->
		promised[s] = b;
		heard[b] = heard[b] | disk(s);
#ifndef NO_FINISH
		if :: accepted[s] > found[b] -> found[b] = accepted[s] :: else fi;
#endif
		count(heard[b], m);
		if
		:: m < need[b]
		:: m >= need[b] && found[b] > 0 -> value[b] = value[found[b]]; reach(FINISHED)
		:: m >= need[b] && found[b] == 0 ->
			value[b] = b;
			called[b] = about[b];
			base = who[b];
			if
			:: about[b] > 1 ->
				set = members[decided[about[b] - 1]];
				if :: base != set -> called[b] = (about[b] / ERA + 1) * ERA :: else fi;
				amend();
#ifdef NO_STEPS
				amend();                        /* two at once */
#endif
#ifndef NO_WAIT
				/* Other voters have to wait until the last change is a lease ago. */
				if
				:: ids(base) != ids(set) && ids(set) != voters && called[b] % ERA > 0 -> base = set
				:: else
				fi
#endif
			:: else
			fi;
			members[b] = base
		fi;
		if :: value[b] > 0 -> heard[b] = 0; found[b] = 0 :: else fi;
		over }

	/* Accept. */
	:: d_step { about[b] == number[s] + 1 && value[b] && promised[s] <= b && accepted[s] != b && who[b] & disk(s) ->
		promised[s] = b;
		accepted[s] = b;
		heard[b] = heard[b] | disk(s);
		count(heard[b], m);
		if :: m >= need[b] -> decide(value[b]) :: else fi;
		over }
	od
}

#define adopt(s, revision) number[s] = revision; promised[s] = 0; accepted[s] = 0

proctype server(byte s) {
end:	do
	/* Hear what is in force. */
	:: atomic { number[s] < last ->
		select(n : 1 .. last);
		if :: n > number[s] && decided[n] > 0 -> adopt(s, n) :: else fi;
		over }
	/* Lose the disk. */
	:: atomic { losses < LOSSES && !lost[s] -> lost[s] = true; losses++; adopt(s, 0) }
#ifdef NO_WRITING
	/* Restart, and know only what is in force. */
	:: atomic { promised[s] > 0 -> adopt(s, number[s]) }
#endif
	od
}

#ifdef NO_FETCHING
#define follows(s) (number[s] == top)   /* who was away stays behind */
#else
#define follows(s) true
#endif

/* With x switched off, and who was taken out and was told to stop. */
#define out(s)   (number[s] == last && !(ids(members[decided[last]]) >> (s) & 1))
#ifdef LEAVING
#ifdef NO_PATIENCE
#define here(s)  ((s) != x && !out(s))
#else
#define here(s)  ((s) != x && !(spread && out(s)))      /* when most of the others go by it */
#endif
#else
#define here(s)  ((s) != x)
#endif

/* There are enough of those who decide after `base`. */
inline agree(x) {
	convene();
	m = 0;
	for (j : 0 .. SERVERS - 1) { if :: here(j) && set & disk(j) && follows(j) -> m++ :: else fi };
	assert(m >= n)
}

/* That can be asked for. Without x where there are three, and no disk is lost; and not if all are. */
inline due(x) {
	count(base, n);
	m = 0;
	for (j : 0 .. SERVERS - 1) { m = m + ((base & disk(j)) > 0) };
	if :: (x == SERVERS && m > 0) || (m == n && n > 2) -> agree(x) :: else fi
}

/* If nothing else happens: can those who are there change something, without x? */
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
		/* What was accepted is finished first. */
#ifdef NO_TRUST
		assert(best == 0);                      /* one complains, and nothing else can be proposed */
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
		/* All were there: who lost a disk has a vote again, and now any one of three may go. */
#ifndef NO_RETURN
		for (j : 0 .. SERVERS - 1) { if :: base >> j & lost[j] -> base = base & ~(1 << j) | disk(j) :: else fi };
#endif
		count(base, n);
		if :: top > 0 && n > 2 -> for (k : 0 .. SERVERS - 1) { agree(k) } :: else fi;
		over }
	/* A lease has passed since most began to go by the last revision. */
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
		for (j : 1 .. BALLOTS) { run question(i, j) }
	};
	over
} }
