# The targets for the benchmarks. The main Makefile includes this file.

PARALLEL ?= 4

NEED_PACKAGES += dead-service pacemaker

.PHONY: bench failover partial-failures second-lan alerts many-systems crash-loop dead-service draining cloud pacemaker

##@ Benchmarks (as root, except bench)

bench: $(STAMP)  ## check every performance target, and print tables
	@for bench in benchmarks/bench_*.py; do PYTHONPATH=. $(BIN)/python $$bench || exit 1; done

failover: $(STAMP)  ## flip compared with keepalived and serf (apt install keepalived serf ...)
	PYTHONPATH=. $(BIN)/python -m benchmarks.failover --parallel $(PARALLEL)

partial-failures: $(STAMP)  ## flip and keepalived with failing disks, logs, checks and LANs (about 12 minutes)
	PYTHONPATH=. $(BIN)/python -m benchmarks.failover.partial

second-lan: $(STAMP)  ## a cut from the VIP's LAN and a crash, as shares of keepalived's outage (about 10 minutes)
	PYTHONPATH=. $(BIN)/python -m benchmarks.failover.second_lan

alerts: $(STAMP)  ## the messages that incidents and planned work cause (about 10 minutes)
	PYTHONPATH=. $(BIN)/python -m benchmarks.alerts

many-systems: $(STAMP)  ## the cost of hundreds of systems, beside keepalived (about 11 minutes)
	PYTHONPATH=. $(BIN)/python -m benchmarks.failover.systems

crash-loop: $(STAMP)  ## moves and failed connections while a service keeps crashing, beside keepalived (about 11 minutes)
	PYTHONPATH=. $(BIN)/python -m benchmarks.failover.crash_loop

dead-service: $(STAMP) deb  ## a service that dies or restarts, beside keepalived and the last release (about 40 minutes)
	PYTHONPATH=. $(BIN)/python -m benchmarks.dead_service

draining: $(STAMP)  ## failed requests in planned moves behind HAProxy and nginx, beside keepalived (about 8 minutes)
	@$(BIN)/python -m compileall -q flip > /dev/null || true  # each move runs a command
	PYTHONPATH=. $(BIN)/python -m benchmarks.failover.draining

cloud: $(CLOUD)/.installed  ## outages and API calls in stand-ins for clouds, beside keepalived (about 20 minutes)
	PYTHONPATH=. $(CLOUD)/bin/python -m benchmarks.cloud

pacemaker: $(STAMP) deb  ## flip beside Pacemaker, on hosts with systemd (about 15 minutes)
	PYTHONPATH=. $(BIN)/python -m benchmarks.pacemaker
