"""What a node's active configuration requires: keys, hooks, and the parts that it makes on demand.

Such a part, for example the lease watchdog, is imported only if a configuration needs it.
"""

from __future__ import annotations

from collections.abc import Mapping

from flip.addresses.vips.managed import with_addresses
from flip.cluster.consensus.active_config import ActiveConfig
from flip.config import Config, ConfigHolder
from flip.node.environment import NodeEnvironment
from flip.node.reconfiguration.early_imports import import_modules, optional_modules
from flip.process.programs.call import Hook
from flip.reconciler.checks.prober import Prober
lazy from flip.guard.remote import RemoteGuard, longest_hook


class Equipment:
    """The active configuration, with its keys, hooks and on-demand parts.

    :ivar loaded: the active configuration, with its keys and programs.
    :ivar source: gives the parts the active configuration.
    :ivar previous: the configuration before the last switch.
    :ivar guard: the lease watchdog, once a configuration has needed one.
    :ivar prober: runs the health checks.
    :ivar echo: pings the witnesses; None if there are none.
    """

    def __init__(self, env: NodeEnvironment, loaded: ActiveConfig) -> None:
        self._env = env
        self.source = ConfigHolder(loaded.config)
        self.guard: RemoteGuard | None = None
        self.switch(loaded)

    @property
    def config(self) -> Config:
        """The active configuration."""
        return self.source.current

    @property
    def hooks(self) -> Mapping[str, Mapping[str, Hook]]:
        """The programs of this node's systems, by system and setting."""
        return self.loaded.hooks

    def switch(self, loaded: ActiveConfig) -> None:
        """Make a configuration the active one, and provide what it needs."""
        config = loaded.config
        self._provide_guard(config)
        self.prober = self._env.prober(loaded)
        self.echo = self._env.echo() if config.witness else None
        self.loaded = loaded
        self.previous = self.config
        self.source.current = config

    def try_out(self, loaded: ActiveConfig) -> Prober:
        """Build the on-demand parts of a configuration without starting them; return its prober.

        Their imports can fail, which must happen in a review, and before a switch changes anything.
        All other parts are therefore built only to be discarded.
        """
        env = self._env
        config = loaded.config
        systems = [config.systems[name] for name in config.me.systems]
        import_modules(optional_modules(config) - optional_modules(self.config))
        prober = env.prober(loaded)
        if any(check.kind == "link" for system in systems for check in system.checks):
            prober.links()
        if _has_vips(config) and not _has_vips(self.config):
            env.kernel()
        if self.guard is None and any(system.exclusive for system in systems):
            env.guard(config, 0.0)  # discarded, so its hook timeout does not matter
        if config.witness:
            env.echo()
        return prober

    def watch_expiry(self, begin: float | None, end: float) -> None:
        """Tell the lease watchdog when exclusive VIPs may expire."""
        assert self.guard is not None  # it precedes the first exclusive system, and is kept
        self.guard.watch_expiry(begin, end)

    def _provide_guard(self, config: Config) -> None:
        """Create the lease watchdog if necessary, and give it the new settings.

        It is necessary for an exclusive system, and for a watchdog device that an earlier run has
        left armed.
        """
        systems = [config.systems[name] for name in config.me.systems]
        needed = any(system.exclusive for system in systems)
        if self.guard is None and not needed and not self._env.left_armed(config):
            return
        longest = longest_hook(config) or 0.0
        if self.guard is None:
            self.guard = self._env.guard(config, longest)
        else:
            self.guard.switch(longest)
        self.guard.use_device(config.watchdog_device, config.fenced_leases)


def _has_vips(config: Config) -> bool:
    return bool(with_addresses(config, config.me.systems))
