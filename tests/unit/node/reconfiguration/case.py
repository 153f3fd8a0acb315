"""A simulated cluster whose nodes have files, and the commands of an operator."""

import copy
import json

from twisted.python.failure import Failure

from flip.cli.changes.save import saved_settings
from flip.config.parsing.rewriting import rewrite
from flip.errors import FlipError
from flip.simulation.world import World
from tests.simulated.scenarios.case import SETTLING, ClusterTestCase, larger
from tests.simulated.steps import await_end


def with_data(file, *data):
    """Return a copy of a file with different data points."""
    file = copy.deepcopy(dict(file))
    file["cluster"]["system"]["ip"]["data"] = [*data]
    return file


def with_system(file, **settings):
    """Return a copy of a file with different settings of its system."""
    file = copy.deepcopy(dict(file))
    file["cluster"]["system"]["ip"] |= settings
    return file


def renamed(file):
    """Return a copy of a file in which the system is called web."""
    return json.loads(json.dumps(file).replace('["ip"]', '["web"]').replace('"ip": {', '"web": {'))


def data_of(file):
    return file["cluster"]["system"]["ip"]["data"]


class Operator:
    """Runs commands to their end; a failed command raises its error."""

    def begin(self, world, file):
        self.world, self.file = world, file
        world.agree(file)
        world.start()
        world.run(SETTLING)

    def node(self, id="n0"):
        return self.world[id].running_node

    def result(self, deferred):
        results = []
        deferred.addBoth(results.append)
        self.world.run_until(lambda: bool(results), 120)
        if isinstance(results[0], Failure):
            results[0].raiseException()
        return results[0]

    def committed(self, id="n0"):
        return self.node(id).parts.config_commands.config({})["file"]

    def apply(self, file, id="n0", **options):
        answer = self.result(self.node(id).parts.config_commands.apply({"file": file, **options}))
        self.world.run(1)
        return answer

    def reload(self, id, file=None):
        self.world[id].file = file or self.world[id].file
        report = self.result(self.node(id).parts.file_watch.reload())
        self.world.run(1)
        return "\n".join(report)

    def restart(self, id, file=None, *, lose_state=False):
        machine = self.world[id]
        machine.file = file or machine.file
        if machine.node is not None:
            machine.leave()
            await_end(self.world, machine, 15)
        if lose_state:
            machine.lose_disk()
        machine.start()
        self.world.run(5)

    def prepare_save(self, id):
        return self.result(self.node(id).parts.save_command.prepare({}))

    def finish_save(self, id, plan):
        machine = self.world[id]
        content = json.dumps(machine.file).encode()
        saved = rewrite(content, saved_settings(machine.file, plan["file"]))
        machine.file = json.loads(saved.content)
        self.result(self.node(id).parts.save_command.accept(plan))

    def save(self, id):
        """Do what `flip config --save --force` does, and return the node's plan."""
        plan = self.prepare_save(id)
        self.finish_save(id, plan)
        return plan

    def drop_key(self, id="n0", *, force=False):
        return self.result(self.node(id).parts.key_command.drop_key({"force": force}))

    def alarms(self, id):
        return {one.code.value: one.message for one in self.node(id).parts.alarms.active()}

    def served(self):
        machines = self.world.machines.values()
        return sorted(datum for machine in machines for _, datum in machine.resources.served)


class ReconfigurationCase(Operator, ClusterTestCase):
    def running(self, file=None, *, founded=True):
        """Start a cluster, by default three nodes with a revision."""
        file = file or larger(3, 3)
        self.begin(self.cluster(file), file)
        if founded:
            self.file = file | {"config_version": 1}
            for id in self.world.machines:
                self.reload(id, self.file)
        return self.world

    def incomplete(self, file=None):
        """Start a cluster whose node n2 has never run."""
        self.file = file or larger(3, 3)
        self.world = world = self.cluster(self.file)
        world.agree(self.file)
        for id in sorted(world.machines.keys() - {"n2"}):
            world[id].start()
        world.run(SETTLING)
        return world

    def unchecked(self, file):
        """Return a world without invariants, for nodes that do not form one cluster."""
        world = World(file, 1)
        self.addCleanup(world.close)
        return world

    def refused(self, command, *args, **options):
        """Return the message with which a command fails."""
        return str(self.assertRaises(FlipError, command, *args, **options))


def with_servers(file, **servers):
    """Return a copy of a file with changed servers; None removes one."""
    file = copy.deepcopy(dict(file))
    for id, settings in servers.items():
        if settings is None:
            del file["servers"][id]
        else:
            file["servers"].setdefault(id, {}).update(settings)
    return file


def addresses(count=3):
    file = with_data(larger(count, 0), "192.0.2.10", "192.0.2.11")
    system = file["cluster"]["system"]["ip"]
    del system["alive"], system["down"]
    system |= {"provider": "address", "config": {"interface": "eth0"}}
    return file
