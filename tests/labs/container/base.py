"""A stand-in for Debian's slim image, so that the tests need no image registry."""

from tests.labs.hosts.machines import GATEWAY, derive_tree

BASE_IMAGE = "docker.io/library/debian:12-slim"
MIRROR_PORT = 8000
MIRROR = f"http://{GATEWAY}:{MIRROR_PORT}/"

# Leaves the packages that Debian requires, without their documentation.
SLIM = """
apt-mark auto $(apt-mark showmanual) > /dev/null
apt-get -qq -o APT::AutoRemove::RecommendsImportant=0 -o APT::AutoRemove::SuggestsImportant=0 \
    autopurge systemd python3 iproute2 procps dbus
apt-get clean
rm -rf /var/lib/apt/lists/*
for name in doc info locale man; do
    rm -rf /usr/share/$name/*
    echo "path-exclude /usr/share/$name/*"
done > /etc/dpkg/dpkg.cfg.d/slim
"""
USE_MIRROR = f"""
echo 'deb [trusted=yes] {MIRROR} ./' > /etc/apt/sources.list
cat > /etc/pip.conf <<EOF
[global]
no-index = true
find-links = {MIRROR}
trusted-host = {GATEWAY}
EOF
"""


def slim_tree():
    """Return the files of the base image, whose apt and pip download from `MIRROR`."""
    return derive_tree(["slim", "mirrored"], SLIM + USE_MIRROR)
