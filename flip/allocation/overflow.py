"""Assignment of displaced data points to the nearest server with room on the ring."""

from __future__ import annotations


def walk(waiting: list[list[int]], room: list[int]) -> list[list[int]]:
    """Return the items that each ring position takes.

    Walk around the ring twice with a stack: push the items that wait at a position, then pop as
    many as the position has room for. This is equivalent to moving every item forward until it
    finds room, nearest first, because the top item has travelled the shortest distance.

    :param waiting: the items that start at each position, in configuration order.
    :param room: the number of items that each position can take.
    """
    taken: list[list[int]] = [[] for _ in waiting]
    stack: list[int] = []
    for lap in range(2):
        for place, items in enumerate(waiting):
            if lap == 0:
                stack += reversed(items)
            count = min(room[place] - len(taken[place]), len(stack))
            if count:
                taken[place] += stack[-count:]
                del stack[-count:]
    return taken
