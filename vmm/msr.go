package vmm

import "github.com/pollux-ha/pollux/vmm/cpu"

// MSRs that need special handling (Intel SDM volume 4; AMD APM volume 2, appendix A). Package cpu lists the other MSRs
// in a guest's state.
const (
	msrTSC         = cpu.MSRTSC
	msrTSCAdjust   = cpu.MSRTSCAdjust
	msrTSCDeadline = cpu.MSRTSCDeadline
)
