package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/member"
	"github.com/pollux-ha/pollux/tools/setup"
)

// setupWizard is one run of `pollux setup`.
type setupWizard struct {
	p       *app
	prompt  *prompter
	options setup.Options

	config, stateDir string
	tokenFile        string
	admit            []string // NAME=host or NAME=witness
	yes, dryRun      bool
	start, check     bool
	valid            time.Duration

	token     string
	user      firstUser
	appliance bool // the appliance installer has already asked for the role
	links     func() ([]setup.Link, error)
	service   daemonService
}

// daemonService starts the local daemon.
type daemonService interface {
	usable(context.Context) bool
	start(context.Context) error
	client(*config.Config) *console.Client
}

// systemdService is the daemonService that uses the systemd unit.
type systemdService struct{ s *setupWizard }

func (u systemdService) usable(ctx context.Context) bool {
	return u.s.start && u.s.config == defaultConfig && setup.HasUnit(ctx)
}

func (systemdService) start(ctx context.Context) error { return setup.StartUnit(ctx) }

func (systemdService) client(cfg *config.Config) *console.Client {
	return console.NewOperatorClient(cfg.Socket(), operator())
}

// setupResult is the machine-readable output of `pollux setup`.
type setupResult struct {
	Name    string            `json:"name"`
	Role    string            `json:"role"`
	Config  string            `json:"config"` // path of the file
	Cluster string            `json:"cluster"`
	Founded bool              `json:"founded"`
	Started bool              `json:"started"`           // the daemon was started through systemd
	CAKey   string            `json:"ca_key,omitempty"`  // path of the key, which should be backed up
	SealKey string            `json:"seal_key"`          // the key that signs this member's logs
	Tokens  map[string]string `json:"tokens,omitempty"`  // by the name of the joining member
	Console string            `json:"console,omitempty"` // URL of the web console
	User    string            `json:"user,omitempty"`    // the administrator that was created
}

func (p *app) setupCommand() *cobra.Command {
	s := &setupWizard{p: p, links: setup.Links}
	s.service = systemdService{s}
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Configure this machine and create or join a cluster",
		Long: `The installation wizard checks the machine, proposes a configuration and prompts before writing it. An existing
configuration is used unchanged. It then creates a cluster or joins one with a token, starts the daemon through systemd,
and prints the next steps. In a new cluster it also creates the first web console user.

Run it on the first host, then on the other members with the tokens it prints. Exit code 12 means that the machine
cannot run guests and nothing was written.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s.prompt = newPrompter(cmd, s.yes)
			return s.run(cmd)
		},
	}
	configFlag(cmd, &s.config)
	f := cmd.Flags()
	f.StringVar(&s.tokenFile, "token-file", "", "join with the token in this file, - for standard input")
	f.StringArrayVar(&s.admit, "admit", nil, "create a cluster and print a join token for this member, NAME=host or NAME=witness; repeatable")
	f.BoolVar(&s.options.Witness, "witness", false, "set up the witness, which runs no guests")
	f.StringVar(&s.options.Name, "name", "", "member name (default: the host name)")
	f.StringVar(&s.options.Address, "address", "", "IP address at which other members reach this one")
	f.StringArrayVar(&s.options.Replication, "replication", nil, "IP address for replication; repeatable, preferred link first")
	f.StringArrayVar(&s.options.Bridges, "bridge", nil, "bridge for guests: BRIDGE, or NAME=BRIDGE to set the name that guests use; repeatable")
	f.BoolVar(&s.options.NoAPI, "no-api", false, "disable the web console and the network API")
	f.StringVar(&s.options.APIName, "api-name", "", "DNS name of the web console")
	f.StringVar(&s.options.Certificate, "api-certificate-file", "", "your own certificate for that name, with its chain (PEM)")
	f.StringVar(&s.options.Key, "api-key-file", "", "private key of the web console certificate (PEM)")
	f.StringVar(&s.stateDir, "state-dir", "", "directory for guest disks and the cluster log, instead of "+config.DefaultStateDir)
	f.StringVar(&s.user.name, "user", "", "create this administrator in the new cluster; prompts for a password")
	f.StringVar(&s.user.from.file, "password-file", "", "read the password for --user from the first line of this file, - for standard input")
	f.DurationVar(&s.valid, "valid", time.Hour, "how long the tokens are valid")
	f.BoolVar(&s.start, "start", true, "start the daemon through systemd")
	f.BoolVar(&s.check, "check", true, "check the machine's suitability first")
	f.BoolVar(&s.yes, "yes", false, "accept the proposal without prompting")
	f.BoolVar(&s.dryRun, "dry-run", false, "show the proposal without changing anything")
	return p.withOutput(cmd)
}

func (s *setupWizard) run(cmd *cobra.Command) error {
	if s.tokenFile != "" && len(s.admit) > 0 {
		return usagef("--token-file joins a cluster and --admit creates one: specify only one")
	}
	configured, err := setup.IsSet(s.config)
	if err != nil {
		return err
	}
	if configured {
		if cfg, err := config.Load(s.config); err != nil {
			return err
		} else if id, err := pki.Load(cfg.PKIDir()); err == nil {
			return console.Errorf(console.CodeRefused, "this machine is already %s %s of a cluster: see `pollux status`", id.Role(), id.Name())
		}
	}
	s.appliance = s.options.ForAppliance(s.config)
	if err := s.chooseCreateOrJoin(cmd); err != nil {
		return err
	}
	if err := s.askUser(cmd); err != nil {
		return err
	}
	if s.check {
		if err := s.checkHost(cmd); err != nil {
			return err
		}
	}
	var cfg *config.Config
	if configured {
		s.prompt.printf("%s already exists and is left unchanged.\n", s.config)
		if cfg, err = config.Load(s.config); err == nil {
			err = s.checkExistingConfig(cmd.Context(), cfg)
		}
	} else {
		cfg, err = s.configure()
	}
	if err != nil || s.dryRun {
		return err
	}
	r, err := s.createOrJoin(cmd.Context(), cfg)
	if err != nil {
		return err
	}
	failed := s.startDaemon(cmd.Context(), cfg, r)
	// Print the result even if the daemon did not start: the tokens are shown nowhere else.
	if err := s.p.write(cmd.OutOrStdout(), r, func(w io.Writer) { s.showNextSteps(w, r) }); err != nil {
		return err
	}
	return failed
}

// chooseCreateOrJoin determines whether to create a cluster or join one.
func (s *setupWizard) chooseCreateOrJoin(cmd *cobra.Command) (err error) {
	if s.tokenFile != "" {
		s.token, err = readToken(cmd, s.tokenFile)
		return err
	}
	if len(s.admit) == 0 && !s.prompt.interactive && !s.dryRun {
		return usagef("specify --admit NAME=host to create a cluster, or --token-file to join one")
	}
	if len(s.admit) == 0 && s.prompt.interactive {
		question := "Join token from the first host"
		if !s.options.Witness {
			question += " (Enter: this is the first host)"
		}
		if s.token, err = s.prompt.question(question, ""); err != nil {
			return err
		}
		if s.token != "" {
			if _, err := pki.ParseToken(s.token); err != nil {
				return usagef("%w", err)
			}
			return s.askRole()
		}
		if err := s.askOthers(); err != nil {
			return err
		}
	}
	if s.options.Witness {
		return usagef("the first member must be a host: set up the witness afterwards, with a token")
	}
	for _, a := range s.admit {
		if _, _, err := parseAdmit(a); err != nil {
			return err
		}
	}
	return nil
}

func (s *setupWizard) askRole() error {
	if s.options.Witness || s.appliance {
		return nil
	}
	host, err := s.prompt.yesNo("Will this machine run guests (no: it is the witness)", exists("/dev/kvm"))
	s.options.Witness = !host
	return err
}

func (s *setupWizard) askOthers() error {
	if s.options.Witness { // a witness cannot create a cluster
		return nil
	}
	for _, m := range []struct{ role, what, proposal string }{{"host", "second host", "b"}, {"witness", "witness, a small third machine", "w"}} {
		name, err := s.prompt.question("Name of the "+m.what, m.proposal)
		if err != nil {
			return err
		}
		s.admit = append(s.admit, name+"="+m.role)
	}
	return nil
}

// configure proposes a configuration, and writes it.
func (s *setupWizard) configure() (*config.Config, error) {
	hostname, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the host name: %w", err)
	}
	links, err := s.links()
	if err != nil {
		return nil, err
	}
	if t, err := pki.ParseToken(s.token); err == nil {
		s.options.From = setup.SourceFor(t.Address)
	}
	for _, path := range []*string{&s.options.Certificate, &s.options.Key, &s.stateDir} { // the daemon has another working directory
		if *path != "" {
			if *path, err = filepath.Abs(*path); err != nil {
				return nil, fmt.Errorf("find %s: %w", *path, err)
			}
		}
	}
	proposal, err := setup.Propose(hostname, links, s.options)
	if err != nil {
		return nil, usagef("%w", err)
	}
	if err := checkConsoleCertificate(&proposal.Config); err != nil {
		return nil, usagef("%w", err)
	}
	proposal.Config.StateDir = s.stateDir
	text := setup.Text(proposal.Config)
	s.prompt.show(proposal, s.config, text)
	if s.dryRun {
		return nil, nil
	}
	if ok, err := s.prompt.yesNo("Write "+s.config, true); err != nil {
		return nil, err
	} else if !ok {
		return nil, console.Errorf(console.CodeNeedsConfirmation, "nothing was written. See `pollux help setup` for flags that change the values, or write %s yourself and run `pollux setup` again", s.config)
	}
	if err := setup.Write(s.config, text); err != nil {
		if errors.Is(err, os.ErrPermission) {
			return nil, fmt.Errorf("%w: run it as root", err)
		}
		return nil, err
	}
	return config.Load(s.config)
}

// createOrJoin creates the cluster, or joins it if there is a token.
func (s *setupWizard) createOrJoin(ctx context.Context, cfg *config.Config) (*setupResult, error) {
	r := &setupResult{Name: cfg.Name, Config: s.config, Role: string(pki.RoleHost)}
	if cfg.APIAddress != "" {
		r.Console = "https://" + cfg.PageAddress()
	}
	if s.token != "" {
		ctx, cancel := context.WithTimeout(ctx, joinTimeout)
		defer cancel()
		joined, err := member.Join(ctx, cfg, s.token)
		if err != nil {
			again := "pollux token " + textfmt.Shell(cfg.Name)
			if cfg.ReplicationAddress == "" {
				again += " --role witness"
			}
			return nil, fmt.Errorf("%w. The configuration was written: run `pollux setup` again. If the token was already used, issue another with `%s` on the first host", err, again)
		}
		r.Cluster, r.Role, r.SealKey = joined.ClusterID, joined.Role, joined.SealKey
		if r.Role == string(pki.RoleHost) && cfg.ReplicationAddress == "" {
			return nil, console.Errorf(console.CodeRefused, "this machine joined as a host, but %s is a witness configuration: add replication_address and start the daemon", s.config)
		}
		return r, nil
	}
	for _, a := range s.admit {
		if name, _, _ := parseAdmit(a); name == cfg.Name {
			return nil, usagef("--admit %s: that is this machine's own name. %s was written; run `pollux setup` again with a different name for the other member", textfmt.Shell(a), s.config)
		}
	}
	created, err := member.Init(cfg)
	if err != nil {
		return nil, err
	}
	r.Founded, r.Cluster, r.CAKey, r.Tokens = true, created.ClusterID, filepath.Join(cfg.PKIDir(), pki.CAKeyFile), map[string]string{}
	r.SealKey = created.SealKey
	for _, a := range s.admit {
		name, role, _ := parseAdmit(a) // already validated
		if r.Tokens[name], err = member.Admit(cfg, name, role, s.valid); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// joinTimeout limits the attempts to reach the host that issued the token.
const joinTimeout = 30 * time.Second

// startDaemon starts the daemon if that is possible, and then creates the first user.
func (s *setupWizard) startDaemon(ctx context.Context, cfg *config.Config, r *setupResult) error {
	if !s.service.usable(ctx) {
		return nil
	}
	if err := s.service.start(ctx); err != nil {
		return err
	}
	if r.Started = true; s.user.name == "" {
		return nil
	}
	if err := s.addUser(ctx, cfg); err != nil {
		return err
	}
	r.User = s.user.name
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
