package main

import (
	"context"
	"fmt"
	"os"
	"os/user"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/logging"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// defaultConfig is the default path of the daemon's configuration.
const defaultConfig = "/etc/pollux/pollux.toml"

// socketVariable selects the daemon's socket on hosts with more than one daemon.
const socketVariable = "POLLUX_SOCKET"

// apiVariable selects a member's API. apiTokenVariable holds the path of a token file, so the secret itself is not in
// the environment.
const (
	apiVariable      = "POLLUX_API"
	apiTokenVariable = "POLLUX_API_TOKEN_FILE"
)

// app holds the state that all commands share.
type app struct {
	socket string // the daemon's Unix socket
	// api names a member whose API is used over TLS instead of the socket. remote is the client for it.
	api, apiToken string
	remote        *console.Client
	output        format
	// parsed is set once the command line has been accepted. Any earlier error is a usage error.
	parsed bool
	// notices enables the notices that show what a silent command is waiting for.
	notices bool
	notice  *waitNotice
	// helpErr is the error of showing help, which cobra cannot return.
	helpErr error
}

// run executes one command line and returns the exit code.
func run(ctx context.Context, args []string) int {
	p := &app{notices: os.Getenv(noticeVariable) != "off"}
	return p.execute(ctx, p.rootCommand(), args)
}

func (p *app) execute(ctx context.Context, root *cobra.Command, args []string) int {
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	p.notice.stop()
	switch {
	case p.helpErr != nil:
		err = p.helpErr
	case err == nil:
		return exitDone
	case !p.parsed:
		err = explainUsageError(cmd, err)
	default:
		err = p.withKnownNames(cmd, err)
	}
	code := exitCode(err)
	if !p.parsed && code == exitFailed {
		code = exitUsage
	}
	to := root.ErrOrStderr()
	if text := err.Error(); text != "" {
		fmt.Fprintln(to, "pollux:", textfmt.Lines(text))
	}
	if code == exitUsage {
		fmt.Fprintln(to, "Run `pollux help` or `pollux COMMAND --help` for usage.")
	}
	if log, ok := to.(*logging.Queue); ok {
		_ = log.Sync()
	}
	return code
}

func (p *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "pollux",
		Short: "Keep a virtual machine running when its host fails",
		Long: `Pollux continuously replicates a running KVM guest to a second host. If the first host fails, the guest continues on the
second, and its clients lose no connections or acknowledged data.

Results go to standard output and errors to standard error.

` + exitCodesHelp,
		Version:       installed().String(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.NoArgs,
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			if err := p.output.check(); err != nil {
				return err
			}
			if p.notices {
				p.notice = startNotice(cmd, p.waitSubject(cmd, args))
			}
			if err := p.connect(cmd); err != nil {
				return err
			}
			p.parsed = true
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.Flags().Bool("version", false, "show the version") // without the -v that cobra would give it
	socket := os.Getenv(socketVariable)
	if socket == "" {
		socket = config.Config{RunDir: config.DefaultRunDir}.Socket()
	}
	root.PersistentFlags().StringVar(&p.socket, "socket", socket, "Unix socket of the daemon; also set by "+socketVariable)
	root.PersistentFlags().StringVar(&p.api, "api", os.Getenv(apiVariable), "connect to a remote member's API with a user token: NAME@ADDRESS:PORT; also set by "+apiVariable)
	root.PersistentFlags().StringVar(&p.apiToken, "api-token-file", os.Getenv(apiTokenVariable), "file with the user's token, - for standard input; also set by "+apiTokenVariable)
	addGroup(root, "Guests and data", p.guestCommand(), p.diskCommand(), p.storageCommand(), p.imageCommand(), p.backupCommand(), p.siteCommand(), p.encryptionCommand())
	addGroup(root, "Monitoring", p.statusCommand(), p.incidentCommand(), p.alarmCommand(), p.alertCommand(), p.tasksCommand(), p.loadCommand(),
		p.whyCommand(), p.eventsCommand(), p.reportCommand(), p.evidenceCommand(), p.supportBundleCommand())
	addGroup(root, "Installation", p.setupCommand(), p.initCommand(), p.joinCommand(), p.tokenCommand(), p.witnessCommand(), p.roleCommand())
	addGroup(root, "Cluster", p.hostCommand(), p.hostShutdownCommand(), p.memberCommand(), p.recoverCommand(), p.fenceCommand(),
		p.userCommand(), p.certCommand(), p.cpuCommand(), p.upgradeCommand(), p.placementCommand())
	addGroup(root, "Testing", p.qualifyCommand(), p.faultCommand(), p.demoCommand(), newVMCommand(), p.benchCommand())
	root.AddCommand(p.versionCommand(), openAPICommand())
	root.AddCommand(newDataplaneCommand(), newEventWriterCommand(), newForkCommand(), newTPMLauncherCommand(), importImageCommand(), serveFilesCommand(), manPagesCommand())
	p.addAliases(root)
	p.completeNames(root)
	p.addHelp(root)
	return root
}

// connect creates the remote client if --api is set.
func (p *app) connect(cmd *cobra.Command) error {
	if p.api == "" {
		return nil
	}
	if p.apiToken == "" {
		return usagef("--api requires --api-token-file: a file with the token printed by `pollux user add`")
	}
	token, err := readToken(cmd, p.apiToken)
	if err != nil {
		return err // a usage error even if the file is unreadable: the command line names it
	}
	p.remote, err = console.NewUserClient(p.api, token)
	return err
}

// client returns a client for the local daemon, or for the one that --api names.
func (p *app) client() *console.Client {
	if p.remote != nil {
		return p.remote
	}
	return console.NewOperatorClient(p.socket, operator())
}

// requestTimeout limits requests that the daemon answers from its current state.
const requestTimeout = 10 * time.Second

// requestContext returns a context that expires after requestTimeout.
func requestContext(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	return context.WithTimeout(cmd.Context(), requestTimeout)
}

// withRequestTimeout runs a whole command within requestTimeout.
func withRequestTimeout(run func(context.Context, *cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		ctx, cancel := requestContext(cmd)
		defer cancel()
		return run(ctx, cmd, args)
	}
}

// commandGroup returns a command that only has subcommands. By itself it prints its help.
func commandGroup(use, short, long string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(commands...)
	return cmd
}

// operator returns the name to record in the event log: the user who ran sudo, or else the current user.
func operator() string {
	if name := os.Getenv("SUDO_USER"); name != "" {
		return name
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return fmt.Sprintf("uid %d", os.Getuid())
}
