# A VM to be imported from another hypervisor, with the tools that report its hardware.
apt-get -q -y install dmidecode util-linux-extra
