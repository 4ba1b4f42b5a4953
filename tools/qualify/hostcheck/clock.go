package hostcheck

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

// clock reads the facts about the host's clock. certificate is the path of this host's certificate, which need not
// exist.
func (s system) clock(p cpuInfo, hypervisor string, k hostrules.KVM, certificate string) (hostrules.Clock, error) {
	const dir = "sys/devices/system/clocksource/clocksource0"
	c := hostrules.Clock{
		Source: s.text(dir, "current_clocksource"), Sources: strings.Fields(s.text(dir, "available_clocksource")), Hypervisor: hypervisor,
		Constant: p.has("constant_tsc") && p.has("nonstop_tsc"),
	}
	if k.Report != nil {
		c.CounterKHz, c.Scales = k.Report.TSCKHz, k.Report.TSCScaling
	}
	if seconds := s.number("sys/class/rtc/rtc0/since_epoch"); seconds > 0 {
		c.Hardware = time.Unix(seconds, 0)
	}
	c.Now = time.Now()
	c.NotBefore, c.NotBeforeReason = notBefore(certificate)
	var t unix.Timex
	if _, err := unix.Adjtimex(&t); err != nil {
		return c, fmt.Errorf("query clock synchronization (adjtimex): %w", err)
	}
	c.Synchronized = t.Status&unix.STA_UNSYNC == 0
	c.MaxError = time.Duration(t.Maxerror) * time.Microsecond
	c.CorrectionPPM = correctionPPM(t.Freq, t.Tick)
	return c, nil
}

// correctionPPM returns how much the kernel speeds up its clock. freq is in units of 2^-16 ppm, and a nominal tick is
// 10,000 µs (adjtimex(2)).
func correctionPPM(freq, tick int64) float64 {
	return float64(freq)/(1<<16) + float64(tick-10_000)*100
}

// notBefore returns a time that is certainly in the past, and the reason: when this host's certificate was issued, or
// else when this binary was modified.
func notBefore(certificate string) (time.Time, string) {
	if b, err := os.ReadFile(certificate); err == nil {
		if block, _ := pem.Decode(b); block != nil {
			if c, err := x509.ParseCertificate(block.Bytes); err == nil {
				return c.NotBefore, "this host's certificate was issued later"
			}
		}
	}
	path, err := os.Executable()
	if err != nil {
		return time.Time{}, ""
	}
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}, ""
	}
	return info.ModTime(), "the pollux binary was modified later"
}
