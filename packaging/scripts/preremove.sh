# deb: remove, or upgrade; rpm: 0 for a removal, 1 for an upgrade.
case "$1" in
remove | 0) ;;
*) exit 0 ;;
esac
if systemd; then
	# At its end the daemon gives the guests of this host to their replicas.
	service stop || true
	systemctl disable pollux.service || true
fi
here=$(guests_here)
if [ -n "$here" ]; then
	echo "pollux: guests or replicas still have processes on this machine, and keep running without a daemon: $here." >&2
	echo "pollux: they are now unmanaged. To stop them, install the package again and run: systemctl enable --now pollux" >&2
fi
