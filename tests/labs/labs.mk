# The targets for the labs. The main Makefile includes this file.

HOSTS_TESTS ?= tests.labs.hosts.suite
CLOUD_TESTS ?= tests.real.tls $(addprefix tests.unit.cloud.worker.,hetzner aws neutron) tests.real.cloud.providers
# A command that runs its arguments in a virtual machine with the kernel to test.
KERNEL_WRAPPER ?=
TEST_ENGINES ?= docker podman
ROUNDS ?= 42
SEED ?= 0

NEED_PACKAGES += test-arm test-container test-hosts

.PHONY: chaos test-hosts test-container test-cutover test-draining test-cloud test-arm test-managers
.PHONY: test-import test-kernel test-watchdog

##@ Tests in a lab (as root)

# JOBS rounds run at a time. SERVICES=1 plays only disable, shutdowns and vip_first. The default
# number of rounds plays every story.
chaos: $(STAMP)  ## the guarantees, in ROUNDS of faults on real nodes from SEED (about 8 minutes)
	PYTHONPATH=. $(BIN)/python -m tests.labs.chaos --rounds $(ROUNDS) --seed $(SEED) $(JOBS:%=--jobs %) $(PLANT:%=--plant %) $(if $(filter-out 0,$(DRAINING)),--draining) $(if $(filter-out 0,$(SERVICES)),--services)

# HOSTS_SHARE=N or HOSTS_SHARE=today runs only one share of about 15 minutes.
test-hosts: $(CLOUD)/.installed deb rpm  ## the package on hosts with a real systemd (apt install systemd-container debootstrap)
	PYTHONPATH=. $(CLOUD)/bin/trial $(HOSTS_TESTS)

test-container: $(STAMP) deb  ## the image under Docker and Podman (as test-hosts; apt install podman docker-compose runc iptables dnsmasq-base)
	set -e; for engine in $(TEST_ENGINES); do \
		FLIP_TEST_ENGINE=$$engine PYTHONPATH=. $(BIN)/trial tests.labs.container.guide tests.labs.container.dns tests.labs.container.alerts tests.labs.container.cloud; \
	done

test-cutover: $(STAMP)  ## from real keepalived to flip and back, in more topologies (about 10 minutes)
	PYTHONPATH=. $(BIN)/trial tests.real.interop.test_cutover tests.real.interop.cutover_scenarios tests.real.interop.cutover_gateways

test-draining: $(STAMP)  ## either owner dies in each phase of connection draining (about 10 minutes)
	PYTHONPATH=. $(BIN)/trial tests.real.network.draining_deaths

test-cloud: $(CLOUD)/.installed  ## the drivers, and every fault in each cloud's stand-in (about 35 minutes; see tests/real/README.md)
	PYTHONPATH=. $(CLOUD)/bin/trial --temp-directory=_trial_temp_cloud $(CLOUD_TESTS)

test-arm: $(STAMP) deb  ## both packages on the oldest glibc, and failovers with an emulated arm64 node (Debian)
	@$(MAKE) --no-print-directory deb MACHINE=aarch64
	PYTHONPATH=. $(BIN)/trial tests.labs.arm.payloads tests.labs.arm.failover

test-managers: $(STAMP)  ## failures under real Patroni and Sentinel, with their outages (about 12 minutes)
	PYTHONPATH=. $(BIN)/trial tests.real.interop.manager_scenarios

test-import: $(STAMP)  ## `flip import` against the real keepalived, on generated files and timed faults (about 12 minutes)
	PYTHONPATH=. $(BIN)/python -m tests.real.differential

test-kernel: $(STAMP)  ## a bond, a VLAN, a VRF and connection draining, on this kernel or through KERNEL_WRAPPER
	@$(BIN)/python -m compileall -q flip tests > /dev/null || true  # a virtual machine may be slow
	$(KERNEL_WRAPPER) env PYTHONPATH=$(CURDIR) $(BIN)/trial tests.labs.drivers.scenarios \
		tests.labs.drivers.draining tests.real.network.draining

test-watchdog: $(STAMP)  ## real watchdog drivers, which reset the virtual machine of KERNEL_WRAPPER
	@$(BIN)/python -m compileall -q flip tests > /dev/null || true
	PYTHONPATH=$(CURDIR) $(BIN)/python -m tests.labs.watchdog.softdog $(KERNEL_WRAPPER)
	PYTHONPATH=$(CURDIR) $(BIN)/python -m tests.labs.watchdog.drivers $(KERNEL_WRAPPER)
