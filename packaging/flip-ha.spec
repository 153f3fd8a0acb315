# `make rpm` defines flip_version and flip_tree.

# The tree is complete: do not strip, compile or examine its files.
%global __os_install_post %{nil}
%global __spec_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w3.zstdio
%global _binary_filedigest_algorithm 8

Name: flip-ha
Version: %{flip_version}
Release: 1
Summary: High-availability failover for virtual IPs and other resources
# flip's own. The file "copyright" has those of Python and the libraries.
License: MIT
# Otherwise the package would offer its private OpenSSL and SQLite to the whole host.
AutoReqProv: no
Requires: glibc >= 2.28, libgcc, procps-ng, systemd
Requires(posttrans): coreutils, grep, systemd
Requires(preun): coreutils, grep, systemd
Requires(postun): coreutils
Recommends: ca-certificates, polkit

%description
The nodes of a flip cluster monitor each other by encrypted gossip. When a
quorum agrees that a node is down, its virtual IP addresses, services or jobs
fail over to the other nodes. There is no leader and no external coordinator.

This package has its own Python and libraries in /usr/lib/flip-ha, including
the SDKs of AWS, Hetzner and OpenStack.

%install
mkdir -p '%{buildroot}'
cp -a '%{flip_tree}/.' '%{buildroot}'
mv '%{buildroot}'/usr/share/zsh/vendor-completions '%{buildroot}'/usr/share/zsh/site-functions
# RHEL's needs-restarting restarts nothing.
rm -r '%{buildroot}/etc'

%files
%defattr(-,root,root,-)
/usr/bin/flip
/usr/lib/firewalld/services/flip.xml
/usr/lib/flip-ha
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/flip-ha.conf
/usr/share/bash-completion/completions/flip
/usr/share/flip-ha
/usr/share/man/man?/*
/usr/share/zsh/site-functions/_flip
%dir /usr/share/doc/flip-ha
%license /usr/share/doc/flip-ha/[Lc]*
/usr/share/doc/flip-ha/*.md
/usr/share/doc/flip-ha/[defmpt]*

# Not "post", during which the files that only the old version has are still there.
%posttrans
/usr/lib/flip-ha/maintainer/configure

# The argument is the number of versions that remain.
%preun
[ "$1" != 0 ] || /usr/lib/flip-ha/maintainer/deconfigure

%postun
if [ "$1" = 0 ]; then
    rm -rf /usr/lib/flip-ha
    [ ! -d /run/systemd/system ] || systemctl daemon-reload || true
fi
