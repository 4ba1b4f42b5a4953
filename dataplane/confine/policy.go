package confine

import (
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/reflink"
)

// The seccomp policy.
//
// A call that is on no list fails with EPERM and is logged by the kernel (audit type 1326). It does not kill the
// process. Such a call is far more likely an omission in this list, due to a new Go runtime or a rare code path, than
// an attack. Every code path handles errors, whereas killing the guest would defeat the purpose of Pollux. Tests set
// Options.Kill to find such omissions.
//
// The calls in hostile kill the process at once. It never makes them itself, so one of them means that it is
// compromised, and the guest is safer on the other host.

// newestKnown is the last call that was reviewed for the lists (x86-64, Linux 6.12: mseal). A libc or runtime that
// tries a newer one must get ENOSYS, so that it falls back.
const newestKnown = 462

// common are the calls that Pollux and the Go runtime need in normal operation. Files can be opened, but only those
// that own-files leaves visible and own-user may access.
var common = []uint32{
	// Frequent calls come first, because older kernels run the filter for each call.
	unix.SYS_FUTEX, unix.SYS_READ, unix.SYS_WRITE, unix.SYS_EPOLL_PWAIT, unix.SYS_EPOLL_WAIT, unix.SYS_NANOSLEEP, unix.SYS_CLOCK_GETTIME,
	unix.SYS_READV, unix.SYS_WRITEV, unix.SYS_PREAD64, unix.SYS_PWRITE64, unix.SYS_PREADV, unix.SYS_PWRITEV, unix.SYS_PREADV2, unix.SYS_PWRITEV2,
	unix.SYS_SCHED_YIELD, unix.SYS_RT_SIGTIMEDWAIT, unix.SYS_RT_SIGRETURN, unix.SYS_RT_SIGPROCMASK, unix.SYS_MADVISE,
	// Memory. No new executable mappings are possible: see guarded.
	unix.SYS_BRK, unix.SYS_MUNMAP, unix.SYS_MREMAP, unix.SYS_MINCORE, unix.SYS_MSYNC, unix.SYS_MEMFD_CREATE, unix.SYS_MEMBARRIER,
	// Threads, signals, time.
	unix.SYS_GETPID, unix.SYS_GETTID, unix.SYS_GETPPID, unix.SYS_GETUID, unix.SYS_GETEUID, unix.SYS_GETGID, unix.SYS_GETEGID,
	unix.SYS_EXIT, unix.SYS_EXIT_GROUP, unix.SYS_SET_ROBUST_LIST, unix.SYS_RSEQ, unix.SYS_SET_TID_ADDRESS, unix.SYS_RESTART_SYSCALL,
	unix.SYS_RT_SIGACTION, unix.SYS_RT_SIGPENDING, unix.SYS_RT_SIGSUSPEND, unix.SYS_SIGALTSTACK,
	unix.SYS_SCHED_GETAFFINITY, unix.SYS_GETCPU, unix.SYS_CLOCK_NANOSLEEP, unix.SYS_CLOCK_GETRES, unix.SYS_GETTIMEOFDAY, unix.SYS_TIME,
	unix.SYS_TIMER_CREATE, unix.SYS_TIMER_SETTIME, unix.SYS_TIMER_DELETE, unix.SYS_TIMERFD_CREATE, unix.SYS_TIMERFD_SETTIME, unix.SYS_TIMERFD_GETTIME, unix.SYS_SETITIMER,
	unix.SYS_GETRANDOM, unix.SYS_UNAME, unix.SYS_SYSINFO, unix.SYS_GETRUSAGE, unix.SYS_GETRLIMIT, unix.SYS_CAPGET,
	// Descriptors and files.
	unix.SYS_CLOSE, unix.SYS_CLOSE_RANGE, unix.SYS_DUP, unix.SYS_DUP3, unix.SYS_PIPE2, unix.SYS_EVENTFD2, unix.SYS_POLL, unix.SYS_PPOLL,
	unix.SYS_EPOLL_CREATE1, unix.SYS_EPOLL_CTL,
	unix.SYS_OPENAT, unix.SYS_OPENAT2, unix.SYS_FSTAT, unix.SYS_NEWFSTATAT, unix.SYS_STAT, unix.SYS_LSTAT, unix.SYS_STATX, unix.SYS_FSTATFS, unix.SYS_STATFS, unix.SYS_READLINKAT, unix.SYS_GETDENTS64,
	unix.SYS_FACCESSAT, unix.SYS_FACCESSAT2, unix.SYS_GETCWD, unix.SYS_UMASK,
	unix.SYS_UNLINKAT, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2, unix.SYS_FCHMOD, unix.SYS_FCHMODAT,
	unix.SYS_LSEEK, unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_SYNC_FILE_RANGE, unix.SYS_FTRUNCATE, unix.SYS_FALLOCATE, unix.SYS_FADVISE64, unix.SYS_FLOCK,
	unix.SYS_SENDFILE, unix.SYS_COPY_FILE_RANGE, unix.SYS_CACHESTAT,
	// Sockets. The listening ones are already open.
	unix.SYS_CONNECT, unix.SYS_ACCEPT4, unix.SYS_SENDTO, unix.SYS_RECVFROM, unix.SYS_SENDMSG, unix.SYS_RECVMSG, unix.SYS_SHUTDOWN,
	unix.SYS_GETSOCKNAME, unix.SYS_GETPEERNAME,
}

// hostile are calls that a data-plane process never makes.
var hostile = []uint32{
	unix.SYS_EXECVE, unix.SYS_EXECVEAT, unix.SYS_FORK, unix.SYS_VFORK,
	unix.SYS_PTRACE, unix.SYS_PROCESS_VM_READV, unix.SYS_PROCESS_VM_WRITEV, unix.SYS_PIDFD_GETFD, unix.SYS_KCMP,
	unix.SYS_MOUNT, unix.SYS_UMOUNT2, unix.SYS_PIVOT_ROOT, unix.SYS_CHROOT, unix.SYS_MOVE_MOUNT, unix.SYS_OPEN_TREE, unix.SYS_MOUNT_SETATTR,
	unix.SYS_FSOPEN, unix.SYS_FSCONFIG, unix.SYS_FSMOUNT, unix.SYS_FSPICK, unix.SYS_OPEN_BY_HANDLE_AT, unix.SYS_NAME_TO_HANDLE_AT,
	unix.SYS_SETNS, unix.SYS_UNSHARE, unix.SYS_PERSONALITY, unix.SYS_IOPL, unix.SYS_IOPERM, unix.SYS_MODIFY_LDT,
	unix.SYS_BPF, unix.SYS_PERF_EVENT_OPEN, unix.SYS_IO_URING_SETUP, unix.SYS_IO_URING_ENTER, unix.SYS_IO_URING_REGISTER,
	unix.SYS_KEXEC_LOAD, unix.SYS_KEXEC_FILE_LOAD, unix.SYS_INIT_MODULE, unix.SYS_FINIT_MODULE, unix.SYS_DELETE_MODULE,
	unix.SYS_REBOOT, unix.SYS_SWAPON, unix.SYS_SWAPOFF, unix.SYS_ACCT, unix.SYS_QUOTACTL, unix.SYS_SYSLOG, unix.SYS_VHANGUP,
	unix.SYS_ADD_KEY, unix.SYS_REQUEST_KEY, unix.SYS_KEYCTL, unix.SYS_FANOTIFY_INIT,
	unix.SYS_SETUID, unix.SYS_SETGID, unix.SYS_SETREUID, unix.SYS_SETREGID, unix.SYS_SETRESUID, unix.SYS_SETRESGID, unix.SYS_SETFSUID, unix.SYS_SETFSGID, unix.SYS_SETGROUPS,
	unix.SYS_CAPSET, unix.SYS_SETHOSTNAME, unix.SYS_SETDOMAINNAME, unix.SYS_SETTIMEOFDAY, unix.SYS_CLOCK_SETTIME, unix.SYS_ADJTIMEX, unix.SYS_CLOCK_ADJTIME,
	unix.SYS_MKNOD, unix.SYS_MKNODAT,
}

const (
	kvmCreateVM = 0xae01 // KVM_CREATE_VM: the process already has its VM
	// Types of ioctl commands (Documentation/userspace-api/ioctl/ioctl-number.rst).
	typeMask = 0xff00
	typeKVM  = 0xae00
	typeUFFD = 0xaa00

	newNamespaces = unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC | unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNET
)

// The socket options, by level, that Pollux and the Go runtime set and read. Some of the many others expose unrelated
// kernel code: TCP_ULP turns a TCP socket into an SMC or TLS one.
var (
	setOptions = map[uint32][]uint32{
		unix.SOL_SOCKET: {
			unix.SO_KEEPALIVE, unix.SO_LINGER, unix.SO_SNDBUF, unix.SO_RCVBUF, unix.SO_MAX_PACING_RATE,
		},
		unix.IPPROTO_TCP:  {unix.TCP_NODELAY, unix.TCP_MAXSEG, unix.TCP_KEEPIDLE, unix.TCP_KEEPINTVL, unix.TCP_KEEPCNT, unix.TCP_USER_TIMEOUT},
		unix.IPPROTO_IPV6: {unix.IPV6_V6ONLY, unix.IPV6_MINHOPCOUNT},
		unix.IPPROTO_IP:   {unix.IP_MINTTL}, // like IPV6_MINHOPCOUNT, to inject a link fault (dataplane/linkfault.go)
	}
	readOptions = map[uint32][]uint32{
		unix.SOL_SOCKET:  {unix.SO_ERROR, unix.SO_TYPE, unix.SO_SNDBUF, unix.SO_RCVBUF, unix.SO_MEMINFO},
		unix.IPPROTO_TCP: {unix.TCP_INFO},
	}
)

// userModeOnly is UFFD_USER_MODE_ONLY of userfaultfd(2). Without it the process could stall the kernel in the middle of
// a system call.
const userModeOnly = 1

// rules returns the policy for the process pid. els applies to calls that are on no list, and to those with arguments
// that are not allowed.
func rules(pid uint32, els uint32) []rule {
	is := func(arg int, values ...uint32) (group []cond) {
		for _, v := range values {
			group = append(group, cond{arg: arg, value: v})
		}
		return group
	}
	guarded := func(number uint32, groups ...[]cond) rule {
		return rule{number: number, groups: groups, then: allow, els: els}
	}
	options := func(number uint32, allowed map[uint32][]uint32) rule {
		levels := slices.Sorted(maps.Keys(allowed))
		groups := [][]cond{is(1, levels...)}
		for _, level := range levels { // either the level differs, or the option is one of these
			groups = append(groups, append([]cond{{arg: 1, value: level, not: true}}, is(2, allowed[level]...)...))
		}
		return guarded(number, groups...)
	}
	noExec := []cond{{arg: 2, mask: unix.PROT_EXEC, value: 0}}
	all := []rule{
		guarded(unix.SYS_IOCTL, append(
			[]cond{{arg: 1, mask: typeMask, value: typeKVM}, {arg: 1, mask: typeMask, value: typeUFFD}},
			is(1, unix.TUNSETOFFLOAD, unix.TUNSETQUEUE, reflink.IoctlFiemap, unix.FS_IOC_GETFLAGS, unix.FS_IOC_SETFLAGS)...), []cond{{arg: 1, value: kvmCreateVM, not: true}}),
		guarded(unix.SYS_MMAP, noExec),
		guarded(unix.SYS_MPROTECT, noExec),
		// Threads, but no processes. A filter can't inspect clone3's arguments, and callers fall back to clone on
		// ENOSYS.
		guarded(unix.SYS_CLONE, []cond{{arg: 0, mask: unix.CLONE_THREAD | newNamespaces, value: unix.CLONE_THREAD}}),
		{number: unix.SYS_CLONE3, then: unknown},
		// Signals to itself: preemption, vCPU kicks and killing itself.
		guarded(unix.SYS_TGKILL, is(0, pid)),
		guarded(unix.SYS_KILL, is(0, pid)),
		// TCP to the peer, but no raw, Unix or netlink sockets. The protocol is checked too, because SCTP, MPTCP and
		// SMC also have stream sockets. 0 means TCP.
		guarded(unix.SYS_SOCKET, is(0, unix.AF_INET, unix.AF_INET6), []cond{{arg: 1, mask: 0xf, value: unix.SOCK_STREAM}}, is(2, 0, unix.IPPROTO_TCP)),
		options(unix.SYS_SETSOCKOPT, setOptions),
		options(unix.SYS_GETSOCKOPT, readOptions),
		// Not F_SETOWN, with which the kernel sends signals on the process's behalf, nor leases and notifications.
		guarded(unix.SYS_FCNTL, is(1, unix.F_GETFL, unix.F_SETFL, unix.F_GETFD, unix.F_SETFD, unix.F_DUPFD_CLOEXEC)),
		guarded(unix.SYS_USERFAULTFD, []cond{{arg: 0, mask: userModeOnly, value: userModeOnly}}),
		guarded(unix.SYS_SCHED_SETAFFINITY, is(0, 0)),
		guarded(unix.SYS_PRCTL, is(0, unix.PR_SET_VMA, unix.PR_SET_NAME, unix.PR_MCE_KILL, unix.PR_MCE_KILL_GET)),
		guarded(unix.SYS_PRLIMIT64, is(0, 0, pid)),
	}
	for _, n := range common {
		all = append(all, rule{number: n, then: allow})
	}
	for _, n := range hostile {
		all = append(all, rule{number: n, then: kill})
	}
	return all
}

// restrictCalls installs the policy permanently.
func restrictCalls(strict bool) error {
	els := refuse
	if strict {
		els = kill
	}
	f, err := assemble(rules(uint32(unix.Getpid()), els), newestKnown, els)
	if err != nil {
		return err
	}
	return install(f, true)
}
