# Names the guests of which this machine has a process, running or as a replica. It must work without the pollux binary.
guests_here() {
	for p in /proc/[0-9]*/cmdline; do
		tr '\0' ' ' 2>/dev/null <"$p" | sed -nE 's,^[^ ]*pollux dataplane --config [^ ]*/([^/ ]+)-[0-9a-f]+\.json $,\1,p'
	done | sort -u | tr '\n' ' ' | sed 's/ $//'
}

systemd() { [ -d /run/systemd/system ]; }

# Debian's way asks the machine's policy-rc.d whether services may be restarted.
service() { # service VERB
	if command -v deb-systemd-invoke >/dev/null; then
		deb-systemd-invoke "$1" pollux.service
	else
		systemctl "$1" pollux.service
	fi
}
