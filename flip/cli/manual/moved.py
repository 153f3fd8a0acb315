"""The topics that a release has offered, and that docs/ no longer has."""

from __future__ import annotations

from flip.cli.manual.pages import Passage

# The present file for each former page, and for the sections that went to a different one.
MOVED = {
    "internals/conventions": "flip/README.md",
    "internals/conventions/tests": "tests/README.md",
    "internals/extending": "flip/README.md",
    "internals/releasing": "packaging/README.md",
    "internals/testing": "tests/README.md",
    "internals/testing/chaos": "tests/labs/README.md",
    "internals/testing/containers": "tests/labs/README.md",
    "internals/testing/emulated-arm64": "tests/labs/README.md",
    "internals/testing/hosts-with-systemd": "tests/labs/README.md",
    "internals/testing/invariants": "tests/simulated/README.md",
    "internals/testing/mutation-testing": "tests/simulated/README.md",
    "internals/testing/random-fault-schedules": "tests/simulated/README.md",
    "internals/testing/real-nodes": "tests/real/README.md",
    "internals/testing/stand-ins-for-other-distributions": "tests/labs/README.md",
}
# The present topic for each page that was merged into another, and for those of its sections that
# have a different name or page now. Its other sections have kept their names.
MERGED = {
    "guides/health-checks/quarantine": "guides/placement/quarantine",
    "reference/addresses": "guides/virtual-ips",
    "reference/addresses/address-reference": "guides/virtual-ips",
    "reference/addresses/arp-settings": "guides/draining/arp-settings",
    "reference/addresses/checking-a-host": "guides/draining/in-flip",
    "reference/addresses/clients-on-the-new-owner": "guides/draining/clients-on-the-new-owner",
    "reference/addresses/connection-draining": "guides/draining/what-changes-on-the-hosts",
    "reference/addresses/connections-from-the-vip": "guides/draining/connections-from-the-vip",
    "reference/addresses/copies-that-flip-adopts-or-ignores": (
        "guides/virtual-ips/addresses-that-flip-did-not-add"
    ),
    "reference/addresses/failures-while-connections-drain": (
        "guides/draining/failures-while-connections-drain"
    ),
    "reference/addresses/how-flip-manages-a-vip": "guides/virtual-ips",
    "reference/checks": "guides/health-checks",
    "reference/checks/health-check-reference": "guides/health-checks",
    "reference/checks/host-names": "guides/health-checks/names-urls-and-programs",
    "reference/checks/shared-checks": "guides/health-checks/several-checks",
    "reference/checks/unstable-checks": "guides/health-checks/timing",
    "reference/checks/urls": "guides/health-checks/names-urls-and-programs",
    "reference/checks/verification-after-a-start": "guides/health-checks/verifying-held-resources",
    "reference/eligibility": "guides/placement",
    "reference/eligibility/drains-and-renamed-systems": "guides/placement/eligibility-states",
    "reference/eligibility/eligibility-rules": "guides/placement",
    "reference/eligibility/health-checks-and-verification": "guides/health-checks/special-cases",
    "reference/eligibility/unhealthy-nodes": "guides/placement/eligibility-states",
    "reference/eligibility/when-a-node-waits-for-failback": "guides/placement/failback",
    "reference/witness": "guides/two-nodes",
    "reference/witness/giving-vips-back": "guides/two-nodes/if-only-gossip-fails",
    "reference/witness/witness-reference": "guides/two-nodes/special-cases-of-a-witness",
}
# The sections about a version that is no longer supported.
ENDED = ("operations/upgrading/upgrade-from-040", "operations/upgrading/downgrade-to-040")
_UNSUPPORTED = (
    "A cluster of this version and 0.4.0 is not supported. See"
    " [Upgrade from an earlier version](operations/upgrading.md#upgrade-from-an-earlier-version)."
)


def moved_topics() -> dict[str, Passage]:
    """Return a passage for each such topic, which says where to read instead."""
    texts = {topic: _directions(file) for topic, file in MOVED.items()}
    texts |= dict.fromkeys(ENDED, _UNSUPPORTED)
    return {topic: Passage("", f"# {topic}\n{text}") for topic, text in texts.items()}


def _directions(file: str) -> str:
    return (
        f"This text is now in `{file}`. That file is in flip's sources, in `/usr/share/doc/flip-ha`"
        " with the package, and in the environment's `share/flip` with pip."
    )
