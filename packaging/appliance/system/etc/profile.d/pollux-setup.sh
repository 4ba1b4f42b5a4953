# shellcheck shell=sh
# Until the machine is a member of a cluster, root's login leads to `pollux setup`.
if [ "$(id -u)" = 0 ] && ! mountpoint -q /var/lib/pollux && ! systemctl start var-lib-pollux.mount 2>/dev/null; then
	echo '/var/lib/pollux is not mounted, so Pollux cannot start. If it is encrypted, run pollux-unlock and enter the recovery key.'
elif [ -t 0 ] && [ "$(id -u)" = 0 ] && [ ! -e /etc/systemd/system/multi-user.target.wants/pollux.service ]; then
	# shellcheck disable=SC2016 # no command is meant
	echo 'This machine is in no cluster yet, so `pollux setup` begins. Ctrl-D leaves it for a shell.'
	pollux setup
fi
