# deb: configure [OLD-VERSION]; rpm: 1 for an installation, 2 for an upgrade. A first installation starts nothing.
case "$1 $2" in
"configure "?* | "2 ") ;;
"configure " | "1 ")
	echo "pollux: next, run \`pollux setup\`: it creates a cluster on the first host, and joins it on the other machines." >&2
	exit 0
	;;
*) exit 0 ;;
esac
systemd || exit 0
systemctl daemon-reload || true
if systemctl --quiet is-active pollux.service; then
	echo "pollux: restarting the daemon. Guests keep running." >&2
	service restart || echo "pollux: the daemon does not start: see \`journalctl -u pollux\`. Guests keep running without it." >&2
fi
here=$(guests_here)
if [ -n "$here" ]; then
	echo "pollux: these guests have processes of the previous version on this machine: $here." >&2
	echo "pollux: \`pollux status\` shows the upgrade's progress; /usr/share/doc/pollux/upgrade.md explains how to renew them." >&2
fi
