<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Pollux</short>
  <description>Pollux runs fault-tolerant virtual machines. These are its default ports for the cluster, membership, the API with the web console, and replication.</description>
  <port protocol="tcp" port="7700"/>
  <port protocol="tcp" port="7701"/>
  <port protocol="udp" port="7701"/>
  <port protocol="tcp" port="7702"/>
  <port protocol="tcp" port="28500-28999"/>
</service>
