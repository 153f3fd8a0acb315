"""The page of ``flip status``: a node's health, peers, systems and recent events.

The node answers with a JSON document, whose fields `flip/monitoring/assessment/status_types.py`
defines. Some fields have other names than in the manual:

- `in_touch` means that the node has quorum, and `settled` that it is ready.
- A member's `state` is the failure detector's verdict, and its `status` is what it reports itself.
- `standing` is the eligibility state for one system, and `datum` the ID of a data point.
- `guard` is the lease watchdog, and its `armed` the number of data points that it protects.
- A system's `grants` are the leases that this node holds; None unless the system is exclusive. A
  lease expires in `left` seconds, its release starts in `lets_go` seconds, and `permitted` says
  whether the resource may still be active.
- `voting` has the grants that this node has issued. Each is reserved for another `kept` seconds.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Container, Mapping
from typing import Any

from flip.base.abbreviation import few
from flip.base.plurals import quantity
from flip.cli.inspection.installed_version import installation_notes
from flip.cli.page import Cell, Page, Row, lasted, listing, when
from flip.config.quorum import nodes_needed
from flip.monitoring.assessment.check_status import demotion, title
from flip.monitoring.history.wording import countdown
lazy from flip.monitoring.assessment.headline import check_reminder, trouble_line
lazy from flip.monitoring.assessment.status_queries import unreached
lazy from flip.monitoring.assessment.status_types import NodeStatus

STYLES = {"alive": "green", "probably_down": "yellow", "down": "red", "left": "dim"}
MOST_LINES = 10  # alarms per code; per system, failed or waiting data points and address problems
MOST_POINTS = 20  # data points per table of leases or grants
MOST_SYSTEMS = 20  # with more, only --verbose describes the addresses and leases of each
MOST_EVENTS = 5
OUTSIDERS = {"/witness": "the witness", "/operator": "an operator"}  # voters that are not nodes
# Display names for the JSON values that are not shown as they are.
LABELS = {
    "probably_down": "probably down",
    "joining": "not ready",  # also after the loss of quorum
    "fit": "healthy",
    "unfit": "unhealthy",
    "second": "second primary",
}


def show(status: NodeStatus, page: Page, *, verbose: bool = False) -> None:
    """Print a human-readable status: the verdict first, then nodes, systems and events.

    :param verbose: also print the incarnation, boot ID and configuration digest, and the details
        that are omitted with many systems.
    """
    systems = {*status["systems"], *status["voting"]["granted"]}
    brief = len(systems) > MOST_SYSTEMS and not verbose
    _show_verdict(status, page, verbose=verbose)
    _show_node(status, page, verbose=verbose)
    _show_members(status, unreached(status), page)
    _show_systems(status, page)
    show_addresses(status, page, brief=brief)
    _show_connection_draining(status, page)
    if brief:
        page.line("--verbose shows the addresses and leases of each system.")
    page.line()
    show_exclusive(status, page, brief=brief)
    for event in sorted(status["events"], key=lambda event: event["time"])[-MOST_EVENTS:]:
        page.paragraph(Cell(when(event["time"]), "dim"), event["text"])


def _show_verdict(status: NodeStatus, page: Page, *, verbose: bool) -> None:
    """Print that the cluster is healthy, or each problem with its remedy, worst first."""
    problems = status["troubles"]
    if not problems:
        page.line(Cell(status["headline"], "yellow" if check_reminder(status) else "green"))
    counts: Counter[str] = Counter()
    omitted: Counter[str] = Counter()
    for problem in problems:
        code = problem["code"]
        counts[code] += 1
        if counts[code] > MOST_LINES and not verbose:
            omitted[code] += 1
            continue
        critical = problem["severity"] == "critical"
        needs_action = critical or problem["cure"] is not None  # otherwise it clears by itself
        marker = "ALARM" if needs_action else "WAIT"
        page.paragraph(
            Cell(marker, "bold red" if critical else "bold yellow"), trouble_line(problem)
        )
    for code, count in omitted.items():
        page.line(f"{count} more of [{code}]; --verbose shows all")
    if problems:
        others = ", or any other code in brackets" if len(counts) > 1 else ""
        page.paragraph(Cell("help:", "dim"), f"'flip explain {problems[0]['code']}'{others}")
    page.line()


def _show_node(status: NodeStatus, page: Page, *, verbose: bool) -> None:
    """Print this node's own state: quorum, witness, uptime, version and configuration."""
    needed = f"(needs {_quorum_rule(status)})"
    quorum = Cell(f"has quorum {needed}", "green")
    if not status["in_touch"]:
        quorum = Cell(f"NO QUORUM {needed}: cannot acquire resources", "bold red")
    elif not status["settled"]:
        quorum = Cell(f"has quorum {needed}, NOT SETTLED: waiting for peers", "yellow")
    page.line(Cell(status["id"], "bold"), f" is {_label(status['status'])}, ", quorum)
    witness = status["witness"]
    if witness is not None and witness["reached"]:
        answering = [address for address, ago in witness["answered"].items() if ago is not None]
        page.line(f"witness reachable: {', '.join(answering)}")
    if paths := _second_paths(status):
        page.paragraph(Cell("second path for gossip:"), paths)
    config = status["config"]
    version = f" (config_version {config['version']})" if config["version"] else ""
    if config["revision"]:
        version = f" (revision {config['revision']})"
    page.paragraph(
        Cell(f"up for {lasted(status['uptime'])},"),
        f"flip {status['version']}, {config['path']}{version}",
    )
    if verbose:
        page.paragraph(
            Cell(f"incarnation {status['incarnation']},"),
            f"boot ID {status['boot']}, digest {config['digest']}",
        )
    for note in (*config["notes"], *installation_notes(status["version"])):
        page.paragraph(Cell("note:", "yellow"), note)
    page.line()


def _second_paths(status: NodeStatus) -> str:
    """Describe the second paths to the running peers; empty if this node has none."""
    words = {True: "works", False: "does not work", None: "is being tested"}
    peers: dict[str, list[str]] = {}
    for id, member in status["members"].items():
        if (path := member.get("second_path")) and member["reachable"]:
            state = "is in use" if path["needed"] else words[path["works"]]
            peers.setdefault(f"{state} on {path['interface']}", []).append(id)
    return "; ".join(f"{state} to {', '.join(ids)}" for state, ids in peers.items())


def _quorum_rule(status: NodeStatus) -> str:
    """Describe what this node must reach for quorum, itself included."""
    servers = len(status["members"])
    quorum = status["quorum"]
    if status["witness"] is None:
        return f"{quorum} of {servers}"
    without_witness = nodes_needed(servers, quorum, witnessed=False)
    with_witness = nodes_needed(servers, quorum, witnessed=True)
    alternative = f", or {with_witness} and the witness" if with_witness < without_witness else ""
    return f"{without_witness} of {servers}{alternative}"


def _show_members(status: NodeStatus, silent: Container[str], page: Page) -> None:
    """Print a table of all nodes, and then the problems of the peers.

    :param silent: the IDs of the peers that this node does not reach.
    """
    rows: list[Row] = [["NODE", "STATE", "VOTES", "LAST ACK", "HOLDS"]]
    problems: list[tuple[str, str]] = []
    systems = {name for member in status["members"].values() for name in member["systems"]}
    for id, member in status["members"].items():
        is_me = id == status["id"]
        votes = member["votes"]
        has_stale_claims = id in silent or member["state"] in ("down", "left")
        lead = "was: " if has_stale_claims else ""
        rows.append(
            [
                f"{id} (me)" if is_me else id,
                _member_state(member, is_silent=id in silent),
                f"{len(votes)} of {status['quorum']}: {_voter_names(votes)}" if votes else "-",
                "-" if is_me else _ago(member["last_ack"]),
                listing(_claims(member["systems"], named=len(systems) > 1), lead),
            ]
        )
        if not is_me:
            problems += [(id, problem) for problem in _member_problems(member)]
    page.table(rows)
    for id, problem in problems:
        page.paragraph(Cell(f"{id}:", "yellow"), problem)
    page.line()


def _member_state(member: Mapping[str, Any], *, is_silent: bool) -> Cell:
    """Return a member's state by the failure detector, plus its own status if that says more."""
    state = member["state"]
    style = STYLES.get(state, "")
    if is_silent and state == "alive":
        # Without a quorum an unreachable node is never declared down.
        state = "UNREACHABLE"
        style = "bold red"
    lifecycle = member["status"]
    if not lifecycle:  # a peer has no status until its first packet arrives
        lifecycle = "" if is_silent else "not seen yet"
    label = _label(state)
    says_more = lifecycle not in ("", "active", state)
    if says_more:
        label = f"{label}, {_label(lifecycle)}"
    return Cell(label, style)


def _label(value: str) -> str:
    return LABELS.get(value, value)


def _standing(standing: str, lifecycle: str | None) -> str:
    """Return the label of an eligibility state; a node that is not ready advertises "failing"."""
    is_not_ready = standing == "failing" and lifecycle == "joining"
    return _label("joining" if is_not_ready else standing)


def _voter_names(votes: list[str]) -> str:
    return ", ".join(OUTSIDERS.get(voter, voter) for voter in votes)


def _claims(systems: Mapping[str, Any], *, named: bool) -> list[str]:
    """Describe each of a member's claims, with its phase unless it is simply held.

    :param named: whether to put the system's name before each data point.
    """
    claims = []
    for name, system in systems.items():
        phases = dict.fromkeys(system["held"], "held") | system["claims"]
        for datum, phase in phases.items():
            claim = f"{name} {datum}" if named else datum
            claims.append(claim if phase == "held" else f"{claim} ({phase})")
    return claims


def _ago(seconds: float | None) -> str:
    return "never" if seconds is None else f"{lasted(seconds)} ago"


def _member_problems(member: Mapping[str, Any]) -> list[str]:
    problems = []
    if member["config"] == "differs":
        problems.append("runs a different configuration")
    # With a role check, a standby is not eligible, but that is its normal state.
    ineligible = [
        f"{name} ({_standing(system['standing'], member['status'])})"
        for name, system in member["systems"].items()
        if not system["eligible"] and system["standing"] != "standby"
    ]
    if ineligible:
        problems.append(f"not eligible for {', '.join(ineligible)}")
    if member["paused"]:
        problems.append("paused")
    problems += [
        f"penalty {system['penalty']} for {name}"
        for name, system in member["systems"].items()
        if system["penalty"]
    ]
    return problems


def _show_systems(status: NodeStatus, page: Page) -> None:
    """Print a table of this node's systems, and then what needs attention in each."""
    if status["systems"]:
        rows: list[Row] = [["SYSTEM", "TYPE", "WANTED", "HELD", "FAILED", "WAITING"]]
        rows += [_system_row(name, system) for name, system in status["systems"].items()]
        page.table(rows)
    else:
        page.line("This node is an arbiter: it votes but has no systems.")
    if status["drained"]:
        page.line("This node is drained until 'flip undrain', also for systems that are added.")
    for name, data in status["data"].items():
        if data["disabled"]:
            nodes = few(list(data["stopping"]))
            text = f"not stopped yet on {nodes}" if nodes else f"until 'flip enable {name}'"
            page.paragraph(Cell(f"{name}: DISABLED:", "yellow"), text)
    for name, system in status["systems"].items():
        if (remaining := system["paused"]) is not None:
            text = (
                f"health results are frozen for another {lasted(remaining)}, or until 'flip resume'"
            )
            page.paragraph(Cell(f"{name}: PAUSED:", "yellow"), text)
        _show_eligibility(status, name, page)
        for check in system["checks"]:
            _show_check(name, check, page)
        _show_reasons(name, system["failed"], page, state="failed", style="red")
        _show_reasons(name, system["waiting"], page, state="waiting", style="yellow")


def _system_row(name: str, system: Mapping[str, Any]) -> Row:
    failed = len(system["failed"])
    holds_wanted = set(system["wanted"]) == set(system["held"])
    return [
        name,
        system["type"],
        "as held" if holds_wanted and system["held"] else listing(system["wanted"]),
        listing(system["held"]),
        Cell(str(failed), "bold red" if failed else ""),
        str(len(system["waiting"])),
    ]


def _show_eligibility(status: NodeStatus, name: str, page: Page) -> None:
    """Print the roles of a system's servers, and why this node is not eligible for it."""
    system = status["systems"][name]
    roles = _roles(status, name)
    if roles:
        page.paragraph(Cell(f"{name} follows the primary:"), roles)
    # "ineligible" is the reason as text, or None if this node is eligible.
    if system["standing"] == "standby":  # normal, so it is not highlighted
        page.paragraph(Cell(f"{name}:"), system["ineligible"] or "")
    elif roles and system["standing"] == "unknown":  # an owner keeps serving
        page.paragraph(Cell(f"{name}: ROLE UNKNOWN:", "bold red"), system["ineligible"] or "")
    elif system["ineligible"]:
        standing = _standing(system["standing"], status["status"])
        lead = f"{name}: {standing.upper()}, NOT ELIGIBLE:"
        page.paragraph(Cell(lead, "bold red"), system["ineligible"])


def _show_check(name: str, check: Any, page: Page) -> None:
    """Print why a check of the system `name` has failed, and the effect; nothing if it has not."""
    if not check["reason"]:
        return
    if check["role"]:  # a role check fails on every standby, which is no fault
        page.paragraph(Cell(f"{name} {title(check)}:", "dim"), check["reason"])
        return
    penalty = demotion(check)  # None if the failure makes the node ineligible
    effect = {None: "unhealthy", 0: "failing without effect"}.get(penalty, f"penalty {penalty}")
    # "fit" lags behind the results; "for" is the time since it last changed.
    health = "still healthy" if check["fit"] else f"{effect} for {lasted(check['for'])}"
    if (remaining := check["changes_in"]) is not None:
        change = "fails" if check["fit"] else "passes"
        health += f", {change} in {lasted(remaining)}"
    page.paragraph(Cell(f"{name} {title(check)} ({health}):", "red"), check["reason"])


def _show_reasons(
    name: str, reasons: Mapping[str, str], page: Page, *, state: str, style: str
) -> None:
    """Print why data points of the system `name` are in `state`, given the reason of each."""
    for datum, reason in list(reasons.items())[:MOST_LINES]:
        page.paragraph(Cell(f"{name} {datum} {state}:", style), reason)
    if len(reasons) > MOST_LINES:
        page.line(f"{name}: {len(reasons) - MOST_LINES} more {state}; --json shows all")


def _roles(status: NodeStatus, system: str) -> str:
    """Describe the last reported role of each server; empty without a role check."""
    descriptions = []
    for id, member in status["members"].items():
        if system not in member["systems"]:
            continue
        if role := member["systems"][system]["role"]:
            verb = "was" if member["state"] in ("down", "left") else "is"
            descriptions.append(f"{id} {verb} {role}")
    return ", ".join(descriptions)


def show_addresses(status: Mapping[str, Any], page: Page, *, brief: bool = False) -> None:
    """Print each system's units, addresses and address problems, and then the muted VIPs.

    :param brief: omit the addresses that have no problem.
    """
    for name, system in status["systems"].items():
        if system["units"]:
            page.paragraph(Cell(f"{name}:"), _describe_units(system))
        managed = system["addresses"]  # by data point; None unless flip itself sets the VIPs
        if not managed:
            continue
        if not brief:
            _show_assigned(name, managed, page)
            _show_verified(name, managed, page)
        _show_address_problems(name, managed, page)
    if muted := status["muted"]:
        text = f"{few(muted, MOST_LINES)}; another host answers, and this node has no quorum"
        page.paragraph(Cell("muted:", "red"), text)


def _show_connection_draining(status: NodeStatus, page: Page) -> None:
    """Print the connections that finish on this node, and those that it forwards."""
    for name, system in status.get("connection_draining", {}).items():
        lead = Cell(f"{name}:", "yellow")
        if finishing := system["finishing"]:
            vips = few(finishing["vips"], MOST_LINES)
            rest = countdown(finishing["left"], finishing["connections"])
            page.paragraph(lead, f"connections to {vips} are finishing on this node: {rest}")
        for peer, forward in system["forwarding"].items():
            vips = few(forward["vips"], MOST_LINES)
            rest = countdown(forward["left"])
            page.paragraph(lead, f"earlier connections to {vips} are forwarded to {peer}: {rest}")


def _describe_units(system: Mapping[str, Any]) -> str:
    """Describe a system's units, and say that they run only if nothing casts doubt on that."""
    units = ", ".join(system["units"])
    if not system["held"]:
        if system["disabled"]:
            return f"does not start {units} while disabled"
        return f"runs {units} when it takes over"
    if system["paused"] is not None:
        text = f"does not restart {units} during the pause"
        stopped = system["stopped_units"]
        return f"{text}; last seen stopped: {few(stopped)}" if stopped else text
    if system["failed"] or system["waiting"]:
        return f"manages {units} on this node"
    return f"runs {units} on this node"


def _show_assigned(name: str, managed: Mapping[str, Any], page: Page) -> None:
    """Print on which interfaces this host has a system's VIPs, and when the first would expire."""
    assigned = {datum: entry for datum, entry in managed.items() if entry["interface"] is not None}
    if not assigned:
        return
    interfaces = ", ".join(sorted({entry["interface"] for entry in assigned.values()}))
    text = f"addresses of {quantity(len(assigned), 'data point')} are on {interfaces}"
    # "left" is the time until the kernel removes the addresses; None if it never does.
    lifetimes = [entry["left"] for entry in assigned.values() if entry["left"] is not None]
    if lifetimes:
        text += f"; if flip dies, the kernel removes them in {min(lifetimes):.1f} s"
        if lasting := [datum for datum, entry in assigned.items() if entry["left"] is None]:
            text += f", except {few(lasting, MOST_LINES)}, for lack of a kernel_lease"
    page.paragraph(Cell(f"{name}:"), text)


def _show_verified(name: str, managed: Mapping[str, Any], page: Page) -> None:
    """Print the VIPs that have answered a peer's probe, and the age of the oldest answer."""
    ages = {ip: age for entry in managed.values() for ip, age in entry["verified"].items()}
    if ages:
        text = f"a peer has verified {few(list(ages), MOST_LINES)} in the last"
        page.paragraph(Cell(f"{name}:"), f"{text} {math.ceil(max(ages.values()))} s")


def _show_address_problems(name: str, managed: Mapping[str, Any], page: Page) -> None:
    problems = [
        (datum, f"address conflict with {entry['conflict']}")
        for datum, entry in managed.items()
        if entry["conflict"] is not None
    ]
    problems += [
        (datum, f"missing: {', '.join(entry['missing'])}")
        for datum, entry in managed.items()
        if entry["missing"]
    ]
    problems += [
        (datum, f"peers get no answer for {', '.join(entry['unanswered'])}")
        for datum, entry in managed.items()
        if entry["unanswered"]
    ]
    for datum, problem in problems[:MOST_LINES]:
        page.paragraph(Cell(f"{name} {datum}:", "red"), problem)
    if len(problems) > MOST_LINES:
        page.line(f"{name}: {len(problems) - MOST_LINES} more; --json shows all")


def show_exclusive(status: Mapping[str, Any], page: Page, *, brief: bool = False) -> None:
    """Print the leases that this node holds, then the grants that it has issued.

    :param brief: print only the state of the watchdogs.
    """
    guard = status["guard"]
    if guard is not None:
        state = f"process {guard['pid']}" if guard["ready"] else "NOT READY"
        points = quantity(guard["armed"], "data point")
        page.line(f"The lease watchdog ({state}) protects {points}.")
        if device := guard["device"]:
            timeout = f" (timeout {device['timeout']} s)" if device["timeout"] else ""
            path = f" {device['path']}" if device["path"] else ""
            page.line(f"The watchdog device{path}{timeout} is {_device_state(device)}.")
    if brief:
        return
    for name, system in status["systems"].items():
        if system["grants"] is not None:
            _show_leases(name, system["grants"], page)
    voting = status["voting"]
    for name, points in voting["granted"].items():
        _show_granted(name, points, page)
    if voting["granted"]:
        page.line()


def _device_state(device: Mapping[str, Any]) -> str:
    if device["armed"]:
        return "armed"
    problems = device["systems"].values()  # why it cannot protect each system, or None
    return "UNUSABLE" if any(problems) else "not armed"


def _show_leases(name: str, grants: Mapping[str, Any], page: Page) -> None:
    voters = ", ".join(grants["voters"])
    page.line(
        Cell(f"{name} is exclusive", "bold"),
        f": each lease needs grants from {grants['quorum']} of {voters}"
        f" (lease {lasted(grants['lease'])})",
    )
    points = list(grants["points"].items())
    if not points:
        return
    rows: list[Row] = [["DATA POINT", "GRANTED BY", "LEASE LEFT", "RELEASE"]]
    for datum, point in points[:MOST_POINTS]:
        granting = [id for id, age in point["granted"].items() if age < grants["lease"]]
        granted = ", ".join(granting) or "none"
        rows.append([datum, granted, _lease_left(point["left"]), _release_time(point)])
    page.table(rows)
    _show_omitted_count(len(points), page)
    page.line()


def _lease_left(seconds: float | None) -> str:
    if seconds is None:
        return "-"
    return lasted(seconds) if seconds > 0 else "EXPIRED"


def _release_time(point: Mapping[str, Any]) -> Cell | str:
    """Return when this node will release a leased data point: in `lets_go` seconds, or now."""
    if point["lets_go"] is None:
        return Cell("no lease", "yellow")
    if not point["permitted"]:
        return Cell("NOW", "bold red")
    return f"in {lasted(point['lets_go'])}, unless renewed"


def _show_granted(name: str, points: Mapping[str, Any], page: Page) -> None:
    """Print this voter's grants, each with the time until a different node can get it."""
    if not points:
        page.line(f"{name}: this node is a lease voter and has no active grants")
        return
    rows: list[Row] = [[f"GRANTED HERE ({name})", "TO", "RESERVED FOR"]]
    for datum, grant in list(points.items())[:MOST_POINTS]:
        rows.append([datum, grant["to"], lasted(grant["kept"])])
    page.table(rows)
    _show_omitted_count(len(points), page)


def _show_omitted_count(count: int, page: Page) -> None:
    if count > MOST_POINTS:
        page.line(f"{count - MOST_POINTS} more; --json shows all")
