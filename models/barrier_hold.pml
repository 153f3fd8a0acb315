/*
 * No change lets a second node serve while an owner with "on_isolation": "hold" has a lease (E16).
 *
 * Node 0 owns the resource, and serves for as long as a majority of its own list of voters renews
 * its lease. Unlike in barrier.pml, any node may miss any number of changes, and a removed node goes
 * on running, as behind a partition. The operator adds and removes voters, removes servers, confirms
 * hosts down that are off, and finally moves the resource, which records a barrier.
 *
 * A renewal takes no time, and the retention equals the lease. Each switch removes one rule:
 *
 *   NO_AWAITED  a voter stays a member until it has applied the barrier or is confirmed down
 *   NO_HALF     the barrier's wait needs a majority of the voters, and not just half of them
 *   NO_REMOVED  a voter reports its promise to an owner that was removed before the barrier
 *   NO_RETURN   the wait between two changes of voters starts again when a node catches up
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

/* The committed configuration. */
byte members = ALL;
byte voters = ALL;      /* after the move, those of the barrier */
bool moved;
byte owners;            /* the members at the time of the move */
byte wait;              /* ticks until the voters may change again, or the barrier has expired */

/* The nodes. */
byte list[VOTERS] = ALL; /* the voters that each one knows; 0 if it renews nothing any more */
byte current = ALL;     /* those that run the last change */
byte off;               /* those that are confirmed down */
byte promise[VOTERS] = LEASE;
byte promising = ALL;   /* those whose promise has not ended */
byte lease = LEASE;     /* ticks until the owner has stopped */

byte v, answers;        /* 0 between steps */

#define renews(v)     (has(list[v], v) && list[v] == list[OWNER])
#define following     (members & current & ~off)
#define unaware       (voters & members & ~current & ~off)
#define settled       (!wait && size(voters & following) >= majority(voters))

#ifdef NO_AWAITED
#define awaited(v)    false
#else
#define awaited(v)    has(unaware, v)
#endif

#ifdef NO_HALF
#define renewable     (size(unaware) >= majority(voters))
#else
#define renewable     (size(voters & ~unaware) < majority(voters))
#endif

#ifdef NO_REMOVED
#define cleared       following
#else
#define cleared       (has(owners, OWNER) -> following : following & ~promising)
#endif

inline commit() {
	current = 0;
	wait = LEASE
}

inline activate() {
	current = current | (1 << v);
	list[v] = (moved -> 0 : voters);
#ifndef NO_RETURN
	wait = (moved -> wait : LEASE);
#endif
	lease = (moved && v == OWNER -> 0 : lease)      /* it reports nothing before its release */
}

/* The barrier no longer counts a node, but that node's last promise still binds. */
inline recount() {
	wait = (moved && has(voters, v) -> LEASE : wait)
}

/* One voter answers. The lease is renewed once a majority has done so in this tick. */
inline renew() {
	promise[v] = LEASE;
	promising = promising | (1 << v);
	for (v : 0 .. VOTERS - 1) {
		answers = answers + (has(list[OWNER], v) && promise[v] == LEASE)
	};
	lease = (answers >= majority(list[OWNER]) -> LEASE : lease);
	answers = 0
}

inline tick() {
	for (v : 0 .. VOTERS - 1) {
		promise[v] = (promise[v] -> promise[v] - 1 : 0);
		promising = (promise[v] -> promising : promising & ~(1 << v))
	};
	lease--;
	wait = (wait && !(moved && renewable) -> wait - 1 : wait)
}

#define liftable  (moved && (!wait || (owners & cleared) == owners))
#define grantable (!moved && size(voters & following & ~promising) >= majority(voters))

init {
end:	do
	:: atomic {
		lease ->        /* without quorum, the owner does not acquire the resource again */
		if
		:: !moved -> moved = true; owners = members; commit()
		:: d_step { tick() }
		:: select(v : 0 .. VOTERS - 1);
			if
			:: !moved && settled && has(members, v) && voters != 1 << v ->
				voters = voters ^ (1 << v); commit()
			:: has(members & ~current & ~off, v) -> activate()
			:: renews(v) -> d_step { renew() }
			:: has(members, v) && (moved -> !awaited(v) : !has(voters, v)) ->
				members = members & ~(1 << v); recount()
			:: has(members & ~off, v) && v != OWNER ->
				off = off | (1 << v); list[v] = 0; recount()
			:: else
			fi
		fi;
		v = 0;
#if SEEK == 1
		assert(!(liftable && off && !has(current, OWNER)))
#elif SEEK == 2
		assert(!(moved && !has(members, OWNER) && lease == LEASE))
#else
		assert(!((liftable || grantable) && lease))
#endif
	}
	od
}
