/*
 * A barrier is lifted only after the old lease of a fenced resource has ended.
 *
 * Node 0 owns the resource, and its stop never finishes: it serves until its lease ends, when its
 * watchdog device resets it. The operator makes any number of changes. Each may move the resource
 * (by regrouping it or renaming the system), remove the fence, and add or remove one voter, whose
 * server may then be removed too. Voters restart, and any request may be lost.
 *
 * exclusive.pml covers delays and clock drift, so a renewal takes no time here, and the retention
 * equals the lease. All members run a change before the next one, and a removed member is silent.
 *
 * NO_E15 allows further changes during the stop, as a proposer of an earlier release does. Each of
 * the other switches removes one rule:
 *
 *   NO_STORED     a restarted voter reports its stored grant as kept (E13)
 *   NO_SHORTER    the barrier counts against the majority of a shorter list of voters
 *   NO_OBJECTION  a voter objects to a change while it renews a claim that has lost its fence (E14)
 *   NO_REMOVAL    the barrier's wait starts again when a member is removed
 */

#ifndef VOTERS
#define VOTERS 3        /* at most 5 */
#endif
#ifndef LEASE
#define LEASE  2
#endif

/* A set of nodes is a bit mask. */
#define ALL           ((1 << VOTERS) - 1)
#define OWNER         0
#define has(set, v)   (((set) >> (v)) & 1)
#define size(set)     (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4))
#define majority(set) (size(set) / 2 + 1)

/* The configuration. */
byte members = ALL;
byte voters = ALL;      /* of the system under its first name */
byte earlier = ALL;     /* the same, before the last change */
byte behind;            /* the members that do not run the last change yet */
byte settling;          /* ticks until the voters may change again */
bool fenced = true, moved, renamed;
bool ends_claim;        /* the last change has ended the fenced claim */

/* The barrier. */
byte old;               /* its voters; 0 while there is no barrier */
byte unaware;           /* the members that run a revision from before it */
bool prolonged;
byte wait;              /* ticks until it has expired */

/* The voters and the owner. */
byte allowing = ALL;    /* the nodes whose configuration allows the claim, fenced or not */
byte outgoing;          /* those that renew it under E13 */
byte promise[VOTERS] = LEASE;
byte promising = ALL;   /* those whose promise has not ended */
byte lease = LEASE;     /* ticks until the owner is reset */

byte v, answers, needed; /* 0 between steps */

#define list_of(v)    (has(behind, v) -> earlier : voters)
#define willing       (allowing | outgoing)
#define renews(v)     (has(willing & list_of(v), v) && list_of(v) == list_of(OWNER))
#define renewable     (size(old & members & unaware) >= majority(old))

#ifdef NO_STORED
#define keeping       (unaware | outgoing)
#else
#define keeping       (unaware | outgoing | (promising & ~allowing))
#endif

#define shorter       (!renamed && size(voters) < size(old))
#ifdef NO_SHORTER
#define quorum        majority(old)
#else
#define quorum        (shorter -> majority(voters) : majority(old))
#endif

#ifdef NO_OBJECTION
#define objection     false
#else
#define objection     (!fenced && outgoing)
#endif

#ifdef NO_E15
#define stopping      false
#define needs_barrier moved
#else
#define stopping      (old && prolonged)
#define needs_barrier (moved || ends_claim)
#endif

/* Nodes that lag may go on using a shorter list; only E15 keeps a change from replacing that. */
#if defined(NO_E15) && !defined(REPLACE_SHORTER)
#define may_replace   (!shorter)
#else
#define may_replace   true
#endif

inline change() {
	needed = quorum;
	earlier = voters;
	ends_claim = fenced && !moved;
	if
	:: may_replace -> moved = true; renamed = true
	:: moved = true
	:: skip
	fi;
	select(v : 0 .. VOTERS - 1);
	if
	:: !renamed && !settling && has(voters, v) && size(voters) > 1 -> voters = voters & ~(1 << v)
	:: !renamed && !settling && has(members, v) && may_replace -> voters = voters | (1 << v)
	:: skip
	fi;
	prolonged = (old -> prolonged : fenced);
	if :: fenced = false :: skip fi;
	ends_claim = ends_claim && (moved || !fenced);
	if
	:: !old && needs_barrier -> old = earlier; unaware = members; wait = LEASE
	:: else
	fi;
	wait = (quorum != needed -> LEASE : wait);
	needed = 0;
	behind = (ends_claim || moved || voters != earlier -> members : 0);
	settling = (renamed || stopping -> 0 : LEASE)   /* 0 if no change can follow */
}

inline activate() {
	behind = behind & ~(1 << v);
	unaware = unaware & ~(1 << v);
	if
	:: ends_claim -> outgoing = outgoing | (earlier & promising & (1 << v))
	:: else
	fi;
	allowing = (moved -> allowing & ~(1 << v) : allowing)
}

/* The stored grant counts as just answered (E4). `flip restart` changes nothing in this model. */
inline restart() {
	outgoing = outgoing & ~(1 << v);
	promise[v] = LEASE;
	promising = promising | (1 << v)
}

inline remove_member() {
	members = members & ~(1 << v);
	allowing = allowing & members;
	outgoing = outgoing & members;
	promising = promising & members;
	promise[v] = 0;
#ifndef NO_REMOVAL
	wait = LEASE
#endif
}

/* One voter answers. The lease is renewed once a majority has done so in this tick. */
inline renew() {
	promise[v] = LEASE;
	promising = promising | (1 << v);
	for (v : 0 .. VOTERS - 1) {
		answers = answers + (renews(v) && promise[v] == LEASE)
	};
	lease = (answers >= majority(list_of(OWNER)) -> LEASE : lease);
	answers = 0
}

inline tick() {
	for (v : 0 .. VOTERS - 1) {
		promise[v] = (promise[v] -> promise[v] - 1 : 0);
		promising = (promise[v] -> promising : promising & ~(1 << v))
	};
	outgoing = outgoing & promising;
	lease--;
	settling = (settling && !behind -> settling - 1 : settling);
	wait = (wait && !renewable -> wait - 1 : wait)
}

#define expired  (old && !wait)
#define liftable (expired && (!prolonged || size(old & members & keeping) < quorum))

init {
end:	do
	:: atomic {
		lease ->        /* after the reset, nothing can go wrong */
		if
		:: !behind && !renamed && !stopping && !objection -> change()
		:: liftable && !moved -> old = 0; unaware = 0   /* it has only held off changes */
		:: d_step { tick() }
		:: select(v : 0 .. VOTERS - 1);
			if
			:: has(behind, v) -> activate()
			:: renews(v) -> d_step { renew() }
			:: has(members, v) -> restart()
			:: has(members & ~behind, v) && (renamed || !has(voters, v)) && !stopping ->
				remove_member()
			:: else
			fi
		fi;
		v = 0;
		earlier = (behind -> earlier : voters);
#if SEEK == 1
		assert(!(moved && liftable))
#elif SEEK == 2
		assert(!(moved && expired && lease == LEASE))
#else
		assert(!(moved && liftable && lease))
#endif
	}
	od
}
