"""The edits that an operator makes to a configuration file."""

from __future__ import annotations

from flip.config.sections.points import id_of
from tests.labs.chaos.clusters import SPARE_VIP, Json, Resource


def systems(file: Json) -> Json:
    return file["cluster"]["system"]


def system_name(file: Json, resource: Resource) -> str:
    # `flip move` can turn a data point into an object.
    data = {name: map(id_of, system["data"]) for name, system in systems(file).items()}
    return next(name for name, ids in data.items() if resource.name in ids)


def voter_lists(file: Json) -> list[list[str]]:
    return [system["voters"] for system in systems(file).values() if "voters" in system]


def terms(file: Json, resource: Resource) -> object:
    """Return what a node must know about a resource's system in order to take it over."""
    name = system_name(file, resource)
    system = systems(file)[name]
    return name, system.get("lease"), sorted(system.get("voters", [])), sorted(file["servers"])


def rename(file: Json, resource: Resource) -> None:
    old = system_name(file, resource)
    new = f"{old}2"
    systems(file)[new] = systems(file).pop(old)
    for server in file["servers"].values():
        server["systems"] = [new if name == old else name for name in server.get("systems", [])]


def add_data_point(file: Json, beside: Resource) -> None:
    system = systems(file)[system_name(file, beside)]
    system["data"].append(SPARE_VIP if beside.is_vip else "spare")


def shorten_lease(file: Json, resource: Resource) -> None:
    systems(file)[system_name(file, resource)]["lease"] -= 1000


def toggle_voter(file: Json, host: str) -> None:
    for voters in voter_lists(file):
        if host in voters:
            voters.remove(host)
        else:
            voters.append(host)


def add_server(file: Json, host: str, address: str) -> None:
    file["servers"][host] = {"ip": address, "systems": [*systems(file)]}


def remove_server(file: Json, host: str) -> None:
    """Remove a server, and every reference to it."""
    del file["servers"][host]
    for system in systems(file).values():
        system.pop("prefer", None)
        for setting in ("voters", "order"):
            if host in system.get(setting, []):
                system[setting].remove(host)
        if system.get("order") == []:
            del system["order"]
