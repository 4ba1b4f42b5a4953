package paircheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

var (
	kvmQuestion     = qualify.Question{ID: "pair.kvm", Area: areaCPUs, Title: "KVM"}
	policyQuestion  = qualify.Question{ID: "pair.cpu", Area: areaCPUs, Title: "Common CPU features"}
	hostCPUQuestion = qualify.Question{ID: "pair.cpu.host", Area: areaCPUs, Title: "Guests with --cpu host"}
	levelsQuestion  = qualify.Question{ID: "pair.cpu.level", Area: areaCPUs, Title: "Levels"}
	kernelsQuestion = qualify.Question{ID: "pair.cpu.kernel", Area: areaCPUs, Title: "Kernel and microcode"}
)

// evaluateKVM checks that guests can run on each host at all. It returns nil if they can.
func evaluateKVM(hosts ...*console.Survey) (failures []qualify.Check) {
	for _, s := range hosts {
		if s.NoGuests != "" {
			q := kvmQuestion
			q.Machine = s.Host
			failures = append(failures, q.Failed("no guest can run there: "+s.NoGuests,
				fmt.Sprintf("Fix the reported problem and restart the daemon on %[1]s. Run `pollux qualify` on %[1]s for details.", s.Host)).Vital())
		}
	}
	if failures != nil {
		failures = append(failures, policyQuestion.Skipped("requires KVM on both hosts"))
	}
	return failures
}

// policy holds the results of dry runs with one value of --cpu. An error is nil if such a guest can be created.
type policy struct {
	name        string
	here, there error // on each host alone
	both, back  error // on both hosts, with this host first and with the other first
}

// evaluateCPUs checks whether guests can move between the two hosts.
func evaluateCPUs(s *console.ClusterStatus, here, there string, policies []policy) []qualify.Check {
	var checks []qualify.Check
	level, alone := "", ""
	for _, p := range policies {
		switch p.name {
		case "pair":
			if p.both != nil {
				return []qualify.Check{policyQuestion.Failed("no guest can run on both: "+reason(p.both),
					"Pair hosts with CPUs from the same vendor, preferably the same model.").Vital()}
			}
			checks = append(checks, policyQuestion.Passed("guests can run on both (--cpu pair)"))
		case "host":
			if why := reasons(p.both, p.back); why != "" {
				checks = append(checks, hostCPUQuestion.Warning("the CPUs offer different features to guests: "+why,
					"Keep the default, --cpu pair. --cpu host requires the same CPU model, kernel, microcode and firmware settings on both hosts; see pollux cpu."))
			} else {
				checks = append(checks, hostCPUQuestion.Passed("both hosts offer the same features to guests (--cpu host)"))
			}
		default:
			if p.both == nil {
				level = p.name
			} else if p.here == nil || p.there == nil {
				alone = fmt.Sprintf("%s is supported only by %s: %s", p.name, map[bool]string{true: here, false: there}[p.here == nil], reason(p.both))
			}
		}
	}
	switch {
	case alone != "":
		checks = append(checks, levelsQuestion.Warning(alone, "Keep --cpu pair, or choose a level that both support. The cause may be an older CPU, firmware settings or kernel parameters; see pollux cpu."))
	case level != "":
		checks = append(checks, levelsQuestion.Passed("both support "+level))
	}
	return append(checks, evaluateKernels(s.Members, here, there))
}

// evaluateKernels compares the kernel and microcode versions, which also determine the available CPU features.
func evaluateKernels(members []console.Member, here, there string) qualify.Check {
	of := func(name string) (c console.CPU) {
		if i := slices.IndexFunc(members, func(m console.Member) bool { return m.Name == name && m.CPU != nil }); i >= 0 {
			c = *members[i].CPU
		}
		return c
	}
	a, b := of(here), of(there)
	var differ []string
	if a.Kernel != b.Kernel {
		differ = append(differ, fmt.Sprintf("kernel %s and %s", a.Kernel, b.Kernel))
	}
	if a.Microcode != b.Microcode {
		differ = append(differ, fmt.Sprintf("microcode %s and %s", a.Microcode, b.Microcode))
	}
	if differ != nil {
		return kernelsQuestion.Warning(strings.Join(differ, "; "), "Update both hosts to the same versions, one at a time, so that guests get the most CPU features.")
	}
	return kernelsQuestion.Passed(strings.TrimSuffix(strings.TrimSpace("the same: "+a.Kernel+", microcode "+a.Microcode), ", microcode"))
}

// reasons joins the distinct reasons of errs. It returns "" if all are nil.
func reasons(errs ...error) string {
	var all []string
	for _, err := range errs {
		if err != nil && !slices.Contains(all, reason(err)) {
			all = append(all, reason(err))
		}
	}
	return strings.Join(all, "; ")
}

// reason returns the text of a rejection without its prefixes and its advice, because the check has its own advice.
func reason(err error) string {
	why := strings.TrimPrefix(err.Error(), "refused: ")
	why = strings.TrimPrefix(why, cpu.ErrRefused.Error()+": ")
	why, _, _ = strings.Cut(why, "; --cpu pair")
	return why
}
