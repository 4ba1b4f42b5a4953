# deb: remove, purge and others; rpm: 0 for a removal, 1 for an upgrade. Neither ever deletes a disk, a key or the event log.
case "$1" in
purge)
	here=$(guests_here)
	if [ -n "$here" ]; then
		echo "pollux: not purged: guests or replicas still have processes on this machine: $here." >&2
		echo "pollux: install the package again, run systemctl enable --now pollux, and take the machine out of its cluster first." >&2
		exit 1
	fi
	rm -f /etc/pollux/pollux.toml
	;;
remove | 0) ;;
*) exit 0 ;;
esac
if systemd; then
	systemctl daemon-reload || true
fi
if [ -e /var/lib/pollux ]; then
	disks=$(ls /var/lib/pollux/guests 2>/dev/null | tr '\n' ' ' | sed 's/ $//')
	echo "pollux: /var/lib/pollux stays, with this machine's keys, its event log and the disks of ${disks:-no guest}." >&2
	echo "pollux: delete it when you are sure that nothing in it is needed." >&2
fi
