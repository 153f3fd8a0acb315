"""The detection of links, routes and settings of this host that would harm its VIPs."""
