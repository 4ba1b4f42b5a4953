package config

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/fencing/fenceagent"
)

// Fencing configures how a host that has lost a guest is powered off, in addition to Raft's decision. That frees its
// resources sooner, and no guest waits for it. It has no effect without a fence device or a watchdog.
type Fencing struct {
	// When is FenceAfterDecision (the default) or FenceOff.
	When FenceWhen `toml:"when"`
	// Patience is how long the old primary has after a failover to show that it has stopped, before it is powered off.
	Patience Duration `toml:"patience"`
	// Hosts maps other hosts' names to the devices that control their power.
	Hosts map[string]FenceDevice `toml:"hosts"`

	// Watchdog is the kernel watchdog device, which resets this host if it hangs. Empty means none.
	Watchdog        string   `toml:"watchdog"`
	WatchdogTimeout Duration `toml:"watchdog_timeout"`
}

// FenceWhen selects when a host is powered off.
type FenceWhen string

const (
	FenceAfterDecision FenceWhen = "after-decision" // once the failover is committed
	FenceOff           FenceWhen = "off"            // only at an operator's request
)

// FenceDevice controls one host's power through a standard fence agent.
type FenceDevice struct {
	Agent string `toml:"agent"` // absolute path of the agent
	// Parameters are passed to the agent. Passwords belong in SecretsFile, as key=value lines with mode 0600.
	Parameters  map[string]string `toml:"parameters"`
	SecretsFile string            `toml:"secrets_file"`
	// Action is "off", or "reboot", which powers on again once off is confirmed.
	Action  string   `toml:"action"`
	Timeout Duration `toml:"timeout"` // of one run of the agent
	Retries *int     `toml:"retries"`
	// Levels replaces Agent if a host has several devices. They are alternatives, tried in order.
	Levels []FenceLevel `toml:"levels"`
}

// FenceLevel is a set of devices that must all be switched off, such as those of two power supplies.
type FenceLevel struct {
	Devices []FencePart `toml:"devices"`
}

// FencePart is one of several devices of a host.
type FencePart struct {
	Agent       string            `toml:"agent"`
	Parameters  map[string]string `toml:"parameters"`
	SecretsFile string            `toml:"secrets_file"`
}

// Values of FenceDevice.Action.
const (
	FenceActionOff    = "off"
	FenceActionReboot = "reboot"
)

// Flapping configures the quarantine of a host that repeatedly loses guests to faults.
type Flapping struct {
	Off    bool     `toml:"off"`
	Faults int      `toml:"faults"` // threshold
	Within Duration `toml:"within"` // window in which faults are counted
}

// Shutdown configures what happens to the guests whose primary is on this host when its daemon is stopped.
type Shutdown struct {
	// Guests is ShutdownSwitchover (the default) or ShutdownStay.
	Guests string `toml:"guests"`
	// Within bounds the switchovers. After it the daemon exits, whatever their outcome.
	Within Duration `toml:"within"`
	// Stop is how long a guest may take to shut down when the host does, unless the guest has its own timeout.
	Stop Duration `toml:"stop"`
	// StopExtends is true if Stop was not set. A Windows guest that is visibly busy then gets longer.
	StopExtends bool `toml:"-"`
}

const (
	ShutdownSwitchover = "switchover" // protected guests switch over to their replicas
	ShutdownStay       = "stay"       // guests keep running here, in their own processes
)

// The defaults.
const (
	DefaultFenceDelay      = Duration(5 * time.Second)
	DefaultWatchdogTimeout = Duration(30 * time.Second)
	DefaultFlappingFaults  = 5
	DefaultFlappingWithin  = Duration(10 * time.Minute)
	DefaultShutdownWithin  = Duration(20 * time.Second)
	DefaultShutdownStop    = Duration(3 * time.Minute) // systemd gives a service in a guest 90 s
)

func (f Fencing) withDefaults() Fencing {
	if f.When == "" {
		f.When = FenceAfterDecision
	}
	if f.Patience == 0 {
		f.Patience = DefaultFenceDelay
	}
	if f.WatchdogTimeout == 0 {
		f.WatchdogTimeout = DefaultWatchdogTimeout
	}
	f.Hosts = maps.Clone(f.Hosts)
	for name, d := range f.Hosts {
		if d.Action == "" {
			d.Action = FenceActionOff
		}
		if d.Timeout == 0 {
			d.Timeout = Duration(fenceagent.DefaultTimeout)
		}
		if d.Retries == nil {
			n := fenceagent.DefaultRetries
			d.Retries = &n
		}
		f.Hosts[name] = d
	}
	return f
}

func (f Flapping) withDefaults() Flapping {
	if f.Faults == 0 {
		f.Faults = DefaultFlappingFaults
	}
	if f.Within == 0 {
		f.Within = DefaultFlappingWithin
	}
	return f
}

func (s Shutdown) withDefaults() Shutdown {
	if s.Guests == "" {
		s.Guests = ShutdownSwitchover
	}
	if s.Within == 0 {
		s.Within = DefaultShutdownWithin
	}
	if s.Stop == 0 {
		s.Stop, s.StopExtends = DefaultShutdownStop, true
	}
	return s
}

// secretParameters lists the parameters that are secret in every agent that has them.
var secretParameters = []string{
	"password", "passwd", "snmp_priv_passwd", "snmp-priv-passwd", "community", "token", "secret_key", "secret-key", "api_key", "api-key", "apikey", "tlskey",
}

func (f Fencing) validate(self string) error {
	var errs []error
	switch f.When {
	case FenceAfterDecision, FenceOff:
	case "before-decision":
		errs = append(errs, errors.New("fencing.when = \"before-decision\": fencing must follow the cluster's decision, or two partitioned hosts would power each other off; "+
			"the guest does not wait for it and is safe without it. Use after-decision or off"))
	default:
		errs = append(errs, fmt.Errorf("fencing.when = %q: after-decision or off", f.When))
	}
	if f.Patience < 0 {
		errs = append(errs, fmt.Errorf("fencing.patience = %q is negative", f.Patience))
	}
	if f.Watchdog != "" && !filepath.IsAbs(f.Watchdog) {
		errs = append(errs, fmt.Errorf("fencing.watchdog = %q: specify the absolute path of a watchdog device, like \"/dev/watchdog\"", f.Watchdog))
	}
	if d := f.WatchdogTimeout.D(); d < 5*time.Second || d > time.Hour {
		errs = append(errs, fmt.Errorf("fencing.watchdog_timeout = %q: between 5s and 1h", f.WatchdogTimeout))
	}
	for _, name := range slices.Sorted(maps.Keys(f.Hosts)) {
		if err := f.Hosts[name].validate(name, self); err != nil {
			errs = append(errs, fmt.Errorf("fencing.hosts.%s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

func (d FenceDevice) validate(name, self string) error {
	var errs []error
	if !ValidName(name) {
		errs = append(errs, fmt.Errorf("%q is not a valid host name", name))
	}
	if name == self {
		errs = append(errs, errors.New("a host does not fence itself: configure the other hosts' devices here, and this host's device on the others"))
	}
	if d.Action != FenceActionOff && d.Action != FenceActionReboot {
		errs = append(errs, fmt.Errorf("action = %q: off or reboot", d.Action))
	}
	if len(d.Levels) > 0 && (d.Agent != "" || len(d.Parameters) > 0 || d.SecretsFile != "") {
		errs = append(errs, errors.New("with levels, set agent, parameters and secrets_file for each device"))
	}
	for _, level := range d.levels() {
		for _, p := range level.Devices {
			if p.SecretsFile != "" && !filepath.IsAbs(p.SecretsFile) {
				errs = append(errs, fmt.Errorf("secrets_file = %q: specify an absolute path", p.SecretsFile))
			}
			for _, k := range secretParameters {
				if _, ok := p.Parameters[k]; ok {
					errs = append(errs, fmt.Errorf("parameters.%s: put it in secrets_file, which only its owner can read", k))
				}
			}
		}
	}
	noSecrets := func(string) (map[string]string, error) { return nil, nil }
	l, err := d.Open(noSecrets)
	errs = append(errs, err, l.Check())
	return errors.Join(errs...)
}

// levels returns the devices as levels, in whichever form they were configured.
func (d FenceDevice) levels() []FenceLevel {
	if len(d.Levels) > 0 {
		return d.Levels
	}
	return []FenceLevel{{[]FencePart{{d.Agent, d.Parameters, d.SecretsFile}}}}
}

// Parts returns the devices of all hosts.
func (f Fencing) Parts() (all []FencePart) {
	for _, name := range slices.Sorted(maps.Keys(f.Hosts)) {
		for _, level := range f.Hosts[name].levels() {
			all = append(all, level.Devices...)
		}
	}
	return all
}

// Open converts d to the form that package fenceagent uses. secrets reads a SecretsFile. Levels whose secrets cannot be
// read are omitted, and reported in the error.
func (d FenceDevice) Open(secrets func(path string) (map[string]string, error)) (fenceagent.Levels, error) {
	var levels fenceagent.Levels
	var errs []error
	for _, level := range d.levels() {
		var bank fenceagent.Bank
		var readErr error
		for _, p := range level.Devices {
			v := fenceagent.Device{Path: p.Agent, Parameters: p.Parameters, Timeout: d.Timeout.D(), Poll: fenceagent.DefaultPoll}
			if d.Retries != nil {
				v.Retries = *d.Retries
			}
			if p.SecretsFile != "" {
				var err error
				v.Secrets, err = secrets(p.SecretsFile)
				readErr = errors.Join(readErr, err)
			}
			bank = append(bank, v)
		}
		if readErr != nil {
			errs = append(errs, readErr)
			continue
		}
		levels = append(levels, bank)
	}
	return levels, errors.Join(errs...)
}

func (f Flapping) validate() error {
	if f.Faults < 2 || f.Within <= 0 {
		return fmt.Errorf("flapping: faults = %d within %q: use at least 2 faults and a positive duration; off = true disables quarantine", f.Faults, f.Within)
	}
	return nil
}

func (s Shutdown) validate() error {
	if s.Guests != ShutdownSwitchover && s.Guests != ShutdownStay {
		return fmt.Errorf("shutdown.guests = %q: switchover or stay", s.Guests)
	}
	if s.Within < 0 {
		return fmt.Errorf("shutdown.within = %q is negative", s.Within)
	}
	if d := s.Stop.D(); d < time.Second || d > 24*time.Hour {
		return fmt.Errorf("shutdown.stop = %q: between 1s and 24h", s.Stop)
	}
	return nil
}
