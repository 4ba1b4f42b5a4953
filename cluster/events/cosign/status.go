package cosign

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// failure is a persistent local error.
type failure struct {
	text   string
	lasted time.Duration
}

// trackFailure records whether an activity has failed, and returns err.
func (n *Cosigner) trackFailure(what string, err error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err == nil {
		delete(n.failing, what)
		return nil
	}
	if n.failing[what] == nil {
		n.failing[what] = &failure{}
		n.Log.Warn("seal logs", zap.Error(err))
	}
	n.failing[what].text = err.Error()
	return err
}

func (n *Cosigner) markResponsive(member string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if w := n.watches[member]; w != nil {
		w.silent, w.why, w.logged = 0, "", false
	}
}

func (n *Cosigner) markUnresponsive(w *watch, why error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w.why = textfmt.Short(why.Error(), MaxTextBytes)
}

// Faults returns this member's alarms about sealed logs. The daemon calls it every few seconds, and those calls drive
// the timeouts, so a stalled daemon does not blame others for the time that it lost.
func (n *Cosigner) Faults() (all []alarms.Fault) {
	add := func(code, subject, format string, a ...any) {
		all = append(all, alarms.Fault{Code: code, Subject: subject, Text: fmt.Sprintf(format, a...)})
	}
	others := n.Others()
	n.mu.Lock()
	defer n.mu.Unlock()
	var passed time.Duration
	if !n.lastTick.IsZero() {
		passed = min(time.Since(n.lastTick), n.Timing.SilenceTimeout/10)
	}
	n.lastTick = time.Now()

	reported := map[string]bool{}
	for _, f := range slices.Backward(n.memory.Findings) {
		if !f.Accepted && !reported[f.Member] {
			reported[f.Member] = true
			add(alarms.LogRewritten, f.Member, "%s. If you know the cause, such as a restore from a backup, accept it on a member other than %s: `%s`",
				f.Text, f.Member, textfmt.Shell("pollux", "events", "accept", f.Member, "--reason", "TEXT"))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.watches)) {
		w := n.watches[name]
		if w.silent += passed; w.silent < n.Timing.SilenceTimeout {
			continue
		}
		if w.why == "" {
			w.why = "no response was received, or the disk of " + n.Member + " hangs"
		}
		text := fmt.Sprintf("%s is reachable, but has published no log head for %v (%s)", name, n.Timing.SilenceTimeout, w.why)
		add(alarms.LogWithheld, name, "%s: its newer records could be changed undetected. Check its alarms and its disk", text)
		if !w.logged {
			w.logged = true
			n.noteLocked(seal.Withheld, map[string]any{"member": name, "reason": text})
		}
	}
	for _, what := range slices.Sorted(maps.Keys(n.failing)) {
		f := n.failing[what]
		f.lasted += passed
		if to, leaves := strings.CutPrefix(what, unsentPrefix); leaves && f.lasted >= n.Timing.UncosignedTimeout {
			add(alarms.HeadsUnsent, to, "the log heads can't be sent to %s: %s", to, textfmt.Short(f.text, MaxTextBytes))
		} else if !leaves && f.lasted >= n.Timing.SilenceTimeout {
			add(alarms.LogUnsealed, what, "logs can't be sealed or copied here: %s", textfmt.Short(f.text, MaxTextBytes))
		}
	}
	var s *state
	if b := n.own[seal.Events].sealed; b != nil {
		s = b.state()
	}
	if s == nil || len(others) == 0 || s.cosignedHead.Size == s.size() || s.cosignedHead.Size != n.cosignedSize {
		if n.uncosignedFor = 0; s != nil {
			n.cosignedSize = s.cosignedHead.Size
		}
	} else if n.uncosignedFor += passed; n.uncosignedFor >= n.Timing.UncosignedTimeout {
		add(alarms.LogUnsealed, "alone", "no other member has cosigned the newest %d events for %v: root on this member could change them undetected. Bring another member back",
			s.size()-s.cosignedHead.Size, n.Timing.UncosignedTimeout)
	}
	return all
}

// Status lists the logs and findings that a member holds.
type Status struct {
	Logs     []LogStatus
	Findings []Finding // oldest first
}

// LogStatus is one sealed log.
type LogStatus struct {
	Head  seal.Point
	Key   seal.Key
	Bytes int64
	// Current is true if its owner writes it, or did at the last contact.
	Current bool
	// Cosigned is the number of records that Cosigners have signed.
	Cosigned  int64
	Cosigners []seal.Cosigner
}

// Status returns the zero Status until the cosigner has loaded its files.
func (n *Cosigner) Status() (all Status) {
	if !n.isOpen() {
		return all
	}
	keys := n.cosigners()
	for _, b := range n.sealedLogs() {
		s := b.state()
		l := LogStatus{Head: s.head.Point, Key: b.key, Bytes: s.end.offset, Current: n.isCurrent(b)}
		if s.cosignedHead.IsCosigned() {
			l.Cosigned = s.cosignedHead.Size
			_, l.Cosigners = s.cosignedHead.Cosigners(keys)
		}
		all.Logs = append(all.Logs, l)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	all.Findings = slices.Clone(n.memory.Findings)
	return all
}

func (n *Cosigner) isCurrent(b *sealedLog) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.own[b.name.Kind].sealed == b || n.memory.Members[b.name.Member].current(b.name.Kind) == b.name
}

// Cosigned returns the newest cosigned head of each non-empty log, in checkpoint format.
func (n *Cosigner) Cosigned() (all []string) {
	for _, b := range n.sealedLogs() {
		if h := b.state().cosignedHead; h.IsCosigned() && h.Size > 0 {
			all = append(all, string(h.Bytes()))
		}
	}
	return all
}

// Unsent records why heads cannot be sent to an external recipient. A nil err means that they were sent, or no longer
// need to be. A persistent error raises an alarm.
func (n *Cosigner) Unsent(to string, err error) { _ = n.trackFailure(unsentPrefix+to, err) }

// unsentPrefix starts the key of such a failure.
const unsentPrefix = "heads for "
