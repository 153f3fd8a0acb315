/*
 * After any faults, a claim is granted within a time bound.
 *
 * exclusive.pml shows that a data point never has two owners. This model shows that the rules which
 * ensure that do not block a claimant indefinitely (E6, E7). Claimant 0 wants the data point from
 * now on. Claimant 1 has an arbitrary history, and either no longer wants it (the placement names
 * 0) or is dead (DEAD). One voter may be dead too. The other voters have any grant that a history
 * can leave: none, one for an obsolete number whose release was lost, or one for the claim that
 * claimant 1 still pursues. From now on, every message arrives within one tick.
 *
 * LIMIT is the bound. With a live owner it is a few ticks, including the timeout of E6. With a dead
 * owner it also includes the voters' wait.
 */

#define VOTERS   3
#define QUORUM   2
#define WAIT     8      /* the lease plus drift: longer than all other times */
#define TIMEOUT 2      /* ping_timeout: a contested claim without a quorum is then withdrawn */
#ifdef DEAD
#define LIMIT    (WAIT + TIMEOUT + 1)
#else
#define LIMIT    (TIMEOUT + 1)
#endif

#define NO_OWNER   2
#define OLD      1      /* an obsolete number of claimant 1 */
#define PRESENT  2      /* the one that it may still pursue */

byte owner[VOTERS] = NO_OWNER;
byte granted[VOTERS];
byte waited[VOTERS] = WAIT;     /* since the last positive answer */
bool dead[VOTERS];
bool pursued;                   /* claimant 1 pursues PRESENT */
bool contested;                 /* and a voter queries it, because 0 was refused */
byte remaining = TIMEOUT;
byte ticks;
byte v, votes;

/* The owner answers a query with its obsolete numbers (E7). */
#if defined(NO_E7) || defined(DEAD)
#define over(v) false
#else
#define over(v) (granted[v] < PRESENT || !pursued)
#endif

init {
	/* Choose the state that the faults left. */
	atomic {
		if :: pursued = true :: pursued = false fi;
#ifdef DEAD
		pursued = false;
#endif
		if :: dead[0] = true :: skip fi;
		for (v : 0 .. VOTERS - 1) {
			if
			:: skip
			:: owner[v] = 1; granted[v] = OLD; select(ticks : 0 .. WAIT); waited[v] = ticks
			:: pursued -> owner[v] = 1; granted[v] = PRESENT; waited[v] = 0
#ifdef DEAD
			:: owner[v] = 1; granted[v] = PRESENT; select(ticks : 0 .. WAIT); waited[v] = ticks
#endif
			fi
		};
		ticks = 0;
		v = 0
	};
	do
	:: d_step {
		/* Claimant 1 renews or withdraws its claim. */
		for (v : 0 .. VOTERS - 1) {
			if
			:: pursued && owner[v] == 1 && granted[v] == PRESENT -> waited[v] = 0
			:: else
			fi
		};
#ifndef NO_E6
		contested = false;
		for (v : 0 .. VOTERS - 1) {
			contested = contested ||
				(!dead[v] && owner[v] == 1 && granted[v] == PRESENT)
		};
		if
		:: pursued && contested && remaining == 0 -> pursued = false
		:: pursued && contested && remaining > 0 -> remaining--
		:: else
		fi;
#endif
		/* Claimant 0 keeps requesting from all voters. */
		votes = 0;
		for (v : 0 .. VOTERS - 1) {
			if
			:: dead[v] -> skip
			:: !dead[v] && owner[v] == 1 && (waited[v] >= WAIT || over(v)) -> owner[v] = 0
			:: !dead[v] && owner[v] == NO_OWNER -> owner[v] = 0
			:: else
			fi;
			votes = votes + (owner[v] == 0 && !dead[v])
		};
		if
		:: votes >= QUORUM -> ticks = 0; remaining = 0   /* granted: the bound is met */
		:: else ->
			ticks++;
			for (v : 0 .. VOTERS - 1) {
				if :: waited[v] < WAIT -> waited[v]++ :: else fi
			}
		fi;
		assert(ticks <= LIMIT);
		v = 0 }
	od
}
