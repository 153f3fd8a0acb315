"""A stand-in for Debian's slim image, so that the tests need no image registry."""

from tests.hosts.machines import derive_tree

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


def slim_tree():
    """Return the files of the base image, which are created on first use."""
    return derive_tree(["slim"], SLIM)
