"""The twistd plugin that registers the ``flip`` command, which `flip.tap` implements."""

from twisted.application.service import ServiceMaker

flip = ServiceMaker(
    "flip", "flip.tap", "High-availability failover for virtual IPs and other resources.", "flip"
)
