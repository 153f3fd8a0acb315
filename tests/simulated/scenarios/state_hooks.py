"""Functions that the tests of state hooks and notify scripts share."""


def alarms(machine):
    return {alarm.code: alarm.message for alarm in machine.running_node.parts.alarms.active()}


def reconfigure(world, description):
    for id in world.machines:
        world.reload(id, world.configure(description))
