"""Hypothesis strategies for all message types."""

from __future__ import annotations

from hypothesis import strategies as st

from flip.cluster.wire.messages import (
    INCARNATIONS,
    LONGEST_LEASE,
    Ack,
    AllGranted,
    CanGrant,
    ClaimNumber,
    Gossip,
    GrantAnswer,
    GrantPoll,
    GrantQuery,
    GrantRelease,
    GrantRenewal,
    GrantRequest,
    Nack,
    Ping,
    PingReq,
    ProbeReport,
    ProbeRequest,
    Record,
    Status,
    SummaryPart,
    SummaryRequest,
    SyncRequest,
    SyncResponse,
    Update,
)

ids = st.text(max_size=8)
incarnations = st.integers(0, INCARNATIONS - 1)
words = st.integers(0, 2**64 - 1)
digests = st.binary(max_size=8)
leases = st.integers(1, LONGEST_LEASE)

records = st.builds(
    Record,
    ids,
    incarnations,
    incarnations,
    st.sampled_from(Status),
    incarnations,
    words,
    digests,
    st.integers(0, 2**53),
    digests,
    st.lists(ids, max_size=3).map(tuple),
    st.integers(1, 255),
)
updates = st.lists(
    st.builds(
        Update,
        ids,
        st.none() | records,
        st.none() | st.binary(max_size=20),
        incarnations,
        st.lists(ids, max_size=3).map(tuple),
    ),
    max_size=3,
).map(tuple)

numbered = st.lists(
    st.tuples(ids, st.builds(ClaimNumber, incarnations, incarnations)), max_size=3
).map(tuple)
some = st.lists(digests, min_size=1, max_size=3).map(tuple)
datagrams = st.one_of(
    st.builds(Ping, incarnations, words, words, updates),
    st.builds(Ack, incarnations, words, words, ids, incarnations, updates),
    st.builds(PingReq, incarnations, words, words, ids, updates),
    st.builds(Nack, incarnations, words, words, updates),
    st.builds(Gossip, incarnations, words, updates),
    st.builds(
        GrantRequest,
        incarnations,
        words,
        words,
        ids,
        digests,
        leases,
        numbered,
        updates,
        st.booleans(),
    ),
    st.builds(GrantAnswer, incarnations, words, words, ids, numbered, numbered, updates),
    st.builds(GrantRelease, incarnations, words, ids, numbered, updates),
    st.builds(GrantQuery, incarnations, words, ids, numbered, updates),
    st.builds(GrantRenewal, incarnations, words, words, ids, digests, leases, digests, updates),
    st.builds(AllGranted, incarnations, words, words, ids, st.booleans(), updates),
    st.builds(GrantPoll, incarnations, words, words, ids, updates),
    st.builds(CanGrant, incarnations, words, words, ids, updates),
    st.builds(ProbeRequest, incarnations, words, words, ids, incarnations, some, digests, updates),
    st.builds(ProbeReport, incarnations, words, words, digests, some, updates),
    st.builds(SummaryRequest, incarnations, words, words, incarnations, updates),
    st.builds(SummaryPart, incarnations, words, words, digests, incarnations, digests, updates),
)
sync_messages = st.one_of(
    st.builds(SyncRequest, incarnations, words, updates, st.lists(digests, max_size=3).map(tuple)),
    st.builds(
        SyncResponse,
        incarnations,
        words,
        updates,
        st.dictionaries(digests, st.lists(st.text(max_size=5), max_size=3).map(tuple), max_size=2),
    ),
)

# Arbitrary msgpack values.
scalars = (
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats()
    | st.binary(max_size=12)
    | st.text(max_size=12)
)
nonsense = st.recursive(
    scalars,
    lambda inner: st.lists(inner, max_size=8) | st.dictionaries(scalars, inner, max_size=4),
    max_leaves=30,
)
