package perf

import "strings"

// rule maps a sample to a cause by the functions on its stack.
type rule struct {
	cause string
	// in lists substrings of the stack, any of which matches. In an entry with "&", all parts must be present.
	in []string
}

const (
	guestCode = "the guest's own code"
	noRule    = "the rest"
)

// Rules for both processes. They match time in the Go runtime or a library, regardless of the caller.
var (
	compressing = rule{"compression", []string{"s2.Encode", "s2.Decode"}}
	ciphering   = rule{"TLS", []string{"crypto/tls.(*halfConn)", "aes/gcm"}}
	collecting  = rule{"Go: garbage", []string{"runtime.gcBgMark", "runtime.bgsweep", "runtime.gcStart", "runtime.gcAssist", "runtime.bgscavenge"}}
	scheduling  = rule{"Go: scheduler, wake-ups, timers", []string{"runtime.mcall", "runtime.schedule", "runtime.sysmon", "runtime.mstart", "runtime.futex", "runtime.startm", "runtime.goexit0"}}
	growing     = rule{"Go: growing stacks", []string{"runtime.morestack"}}
)

// The first matching rule wins, so callees come before their callers.
var (
	primaryRules = []rule{
		compressing,
		ciphering,
		{"sending: TCP", []string{"lockstep.(*peer).sendSome&ksys_write"}},
		{"sending: received frames", []string{"lockstep.(*peer).sendSome&checkpoint.(*Writer).Write", "lockstep.(*peer).sendSome;checkpoint.(*Writer).Add", "lockstep.(*Engine).received"}},
		{"sending: pages", []string{"checkpoint.(*Encoder).dirty", "checkpoint.(*Encoder).patches"}},
		{"initial sync: reading memory", []string{"lockstep/initialsync."}},
		{"sending: state, frames, digest", []string{"lockstep.(*peer).sendSome"}},
		{"frames in and out", []string{"vmm.(*Machine).Emit", "vmm.(*ioLoop)", "vmm/virtio"}},
		{"acknowledgements, release", []string{"lockstep.(*peer).receive"}},
		{"KVM: write faults", []string{"kvm_mmu_page_fault", "kvm_tdp_page_fault", "npf_interception"}},
		{"pause: dirty log", []string{"vmm.(*bitmapLog)", "vmm.(*ringLog)", "vmm.(*dirtyLog)"}},
		{"pause: copying pages", []string{"vmm.(*Capture).collect", "vmm.(*Pause).Capture;runtime.memmove"}},
		{"pause: state", []string{"vmm.(*Machine).saveVCPUs", "vmm.(*vcpu).saveOwn", "vmm.(*vcpu).saveRest", "SaveState", "AppendState"}},
		{"pause: ending the epoch", []string{"vmm.(*Machine).passGate", "lockstep.(*Engine).OnPause"}},
		{"KVM: run, halt, exits", []string{"kvm_vcpu_ioctl", "vmm.(*vcpu)"}},
		{"status for the daemon", []string{"dataplane.(*process).status"}},
		collecting,
		scheduling,
		growing,
	}
	replicaRules = []rule{
		compressing,
		ciphering,
		collecting,
		{"acknowledgements", []string{"checkpoint.(*Writer).Write"}},
		{"applying", []string{"checkpoint.(*Staged).Apply"}},
		{"pages", []string{"checkpoint.(*Reader).pages", "checkpoint.checkBases"}},
		{"frames", []string{"checkpoint.(*Reader).heldFrames", "checkpoint.parseMessage"}},
		{"disk writes", []string{"replica/store", "replica/journal"}},
		{"reading from the connection", []string{"replica.(*activityReader)", "crypto/tls.(*Conn).Read"}},
		{"digest, state, the rest of the stream", []string{"replica.(*session)"}},
		scheduling,
		growing,
	}
)

// find returns the cause of a sample with the given stack.
func find(rules []rule, functions string) string {
	for _, r := range rules {
		for _, names := range r.in {
			if containsAll(functions, strings.Split(names, "&")) {
				return r.cause
			}
		}
	}
	return noRule
}

func containsAll(s string, parts []string) bool {
	for _, p := range parts {
		if !strings.Contains(s, p) {
			return false
		}
	}
	return true
}
