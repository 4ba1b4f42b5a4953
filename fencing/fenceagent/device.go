package fenceagent

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Device is one power switch of a host, controlled by an agent.
type Device struct {
	// Path is the agent's absolute path, "/usr/sbin/fence_ipmilan".
	Path string
	// Parameters and Secrets are passed to the agent alike. They differ only in who may see them.
	Parameters, Secrets map[string]string
	// Timeout bounds one run of the agent.
	Timeout time.Duration
	// Retries is how often a command that did not lead to the desired state is repeated.
	Retries int
	// Poll is the time between two status queries after a command.
	Poll time.Duration
}

// Defaults of a device.
const (
	DefaultTimeout = 60 * time.Second
	DefaultRetries = 2
	DefaultPoll    = time.Second
)

// Action is what an agent is asked to do.
type Action string

const (
	On       Action = "on"
	Off      Action = "off"
	Reboot   Action = "reboot"
	Status   Action = "status"
	Monitor  Action = "monitor"  // whether the device can be reached
	Metadata Action = "metadata" // what the agent can do, as XML
)

// Power is a host's power state.
type Power string

const (
	PowerOn  Power = "on"
	PowerOff Power = "off"
)

var (
	// ErrTimeout means that an agent did not finish in time. Its effect is unknown.
	ErrTimeout = errors.New("the fence agent timed out")
	// ErrAgent means that an agent has failed, or could not be run.
	ErrAgent = errors.New("fence agent")
	// ErrNotVerified means that the command was issued, and the desired state was not confirmed.
	ErrNotVerified = errors.New("the power state was not confirmed")
)

// Check returns all errors in a device's configuration.
func (d Device) Check() error {
	var errs []error
	if !strings.HasPrefix(d.Path, "/") {
		errs = append(errs, fmt.Errorf("agent = %q: specify the absolute path of a fence agent, like \"/usr/sbin/fence_ipmilan\"", d.Path))
	}
	if d.Timeout <= 0 {
		errs = append(errs, fmt.Errorf("timeout = %v: must be more than 0", d.Timeout))
	}
	if d.Retries < 0 || d.Retries > 10 {
		errs = append(errs, fmt.Errorf("retries = %d: between 0 and 10", d.Retries))
	}
	for _, set := range []map[string]string{d.Parameters, d.Secrets} {
		for _, k := range slices.Sorted(maps.Keys(set)) {
			switch {
			case k == "" || strings.ContainsAny(k, "=\n\r\x00 "):
				errs = append(errs, fmt.Errorf("parameter %q: a fence agent's parameter has no space, \"=\" or line break in its name", k))
			case strings.ContainsAny(set[k], "\n\r\x00"):
				errs = append(errs, fmt.Errorf("parameter %s: its value may have no line break", k))
			case k == "action" || k == "option":
				errs = append(errs, fmt.Errorf("parameter %s: the agent's action can't be set in the configuration", k))
			}
		}
	}
	for _, k := range slices.Sorted(maps.Keys(d.Secrets)) {
		if _, twice := d.Parameters[k]; twice {
			errs = append(errs, fmt.Errorf("parameter %s: it is in the secrets file too", k))
		}
	}
	return errors.Join(errs...)
}

// input returns the agent's standard input.
func (d Device) input(a Action) string {
	var b strings.Builder
	fmt.Fprintf(&b, "action=%s\n", a)
	for _, set := range []map[string]string{d.Parameters, d.Secrets} {
		for _, k := range slices.Sorted(maps.Keys(set)) {
			fmt.Fprintf(&b, "%s=%s\n", k, quoted(set[k]))
		}
	}
	return b.String()
}

// quoted protects a value: agents trim white space from both ends of a line, and then remove one pair of quotes from
// the value.
func quoted(v string) string {
	if v != strings.TrimSpace(v) || len(v) > 1 && v[0] == '"' && v[len(v)-1] == '"' {
		return `"` + v + `"`
	}
	return v
}
