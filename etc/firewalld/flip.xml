<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>flip</short>
  <description>Traffic between the nodes of a flip high-availability cluster, on the default port.</description>
  <port protocol="udp" port="2200"/>
  <port protocol="tcp" port="2200"/>
</service>
