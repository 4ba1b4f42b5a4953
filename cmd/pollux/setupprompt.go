package main

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/hostcheck"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
	"github.com/pollux-ha/pollux/tools/setup"
)

// prompter prompts on a terminal. If it is not interactive, it accepts the proposed answers.
type prompter struct {
	in          *bufio.Reader
	out         io.Writer
	interactive bool
}

func newPrompter(cmd *cobra.Command, yes bool) *prompter {
	return &prompter{in: bufio.NewReader(cmd.InOrStdin()), out: cmd.ErrOrStderr(), interactive: !yes && canPrompt(cmd)}
}

func (a *prompter) printf(format string, v ...any) { fmt.Fprintf(a.out, format, v...) }

// question returns the user's answer, or proposal if the answer is empty.
func (a *prompter) question(what, proposal string) (string, error) {
	if !a.interactive {
		return proposal, nil
	}
	if proposal != "" {
		what += " [" + textfmt.Text(proposal) + "]"
	}
	a.printf("%s: ", what)
	line, err := a.in.ReadString('\n')
	noticeOf(a.out).answered()
	if err != nil && (err != io.EOF || line == "") {
		a.printf("\n")
		return "", console.Errorf(console.CodeNeedsConfirmation, "no input; nothing was changed")
	}
	if line = strings.TrimSpace(line); line == "" {
		return proposal, nil
	}
	return line, nil
}

func (a *prompter) yesNo(what string, proposal bool) (bool, error) {
	for {
		answer, err := a.question(what+map[bool]string{true: "? [Y/n]", false: "? [y/N]"}[proposal], "")
		if err != nil {
			return false, err
		}
		switch strings.ToLower(answer) {
		case "":
			return proposal, nil
		case "y", "yes":
			return true, nil
		case "n", "no":
			return false, nil
		}
		a.printf("Answer yes or no.\n")
	}
}

// show prints the proposal and the file that would be written.
func (a *prompter) show(p *setup.Proposal, path string, text []byte) {
	a.printf("\n")
	rows := [][]string{}
	for _, c := range p.Why {
		rows = append(rows, []string{c.What, c.Value, c.Why})
	}
	table(a.out, rows)
	for _, advice := range p.Advice {
		a.printf("\n%s\n", textfmt.Text(advice))
	}
	a.printf("\n%s:\n\n", textfmt.Text(path))
	for line := range strings.Lines(string(text)) {
		a.printf("    %s\n", textfmt.Text(strings.TrimRight(line, "\n")))
	}
	a.printf("\n")
}

// parseAdmit parses NAME=ROLE.
func parseAdmit(text string) (name string, role pki.Role, err error) {
	name, r, _ := strings.Cut(text, "=")
	if role = pki.Role(r); name == "" || !role.Valid() {
		return "", "", usagef("--admit %s: expected NAME=host or NAME=witness", text)
	}
	if err := names.Machine(name); err != nil {
		return "", "", usagef("--admit: %w", err)
	}
	return name, role, nil
}

// checkHost runs the quick qualification checks. Unlike `pollux qualify`, it runs no guests.
func (s *setupWizard) checkHost(cmd *cobra.Command) error {
	r := qualify.New(binaryVersion(), operator(), time.Now())
	s.prompt.printf("Checking this machine…\n")
	if err := hostcheck.Qualify(cmd.Context(), hostcheck.Options{Witness: s.options.Witness, Version: binaryVersion()}, steps.New(r, nil), r); err != nil {
		return err
	}
	vital := 0
	for _, c := range r.Checks {
		if c.Result != qualify.Failed || c.ID == "network.bridge" { // the proposal covers bridges
			continue
		}
		if strings.HasPrefix(c.ID, "kvm.") {
			vital++
		}
		s.prompt.printf("  %s: %s\n    %s\n", c.Title, c.Seen, c.Advice)
	}
	if vital == 0 || s.dryRun {
		return nil
	}
	if !s.prompt.interactive {
		return &exitError{code: exitUnfit, err: fmt.Errorf("no guest can run on this machine. Fix the problem, or continue with --check=false")}
	}
	if ok, err := s.prompt.yesNo("No guest can run here until this is fixed. Continue anyway", false); err != nil || ok {
		return err
	}
	return &exitError{code: exitUnfit, err: fmt.Errorf("nothing was written: no guest can run on this machine")}
}

// shortDuration formats a duration without trailing zero minutes and seconds.
func shortDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// showNextSteps prints the result of the setup and what to do next.
func (s *setupWizard) showNextSteps(w io.Writer, r *setupResult) {
	if r.Founded {
		fmt.Fprintf(w, "%s is the first host of a new cluster.\n", r.Name)
	} else {
		fmt.Fprintf(w, "%s has joined the cluster as a %s.\n", r.Name, r.Role)
	}
	showSealKey(w, r.SealKey)
	if !r.Started {
		fmt.Fprintf(w, "\nStart its daemon: `systemctl enable --now pollux`, or without systemd `pollux daemon`.\n")
	}
	if r.CAKey != "" {
		fmt.Fprintf(w, "\nStore a copy of %s outside the cluster: without this key, no member can join if this host is lost.\nThen run `pollux cert confirm FILE` with the copy.\n", r.CAKey)
	}
	switch {
	case r.Console == "":
	case r.User != "":
		fmt.Fprintf(w, "\nThe web console is at %s. Log in as %s.\n", r.Console, r.User)
	case r.Founded:
		fmt.Fprintf(w, "\nThe web console is at %s. Create its first user: `pollux user add admin --role administrator --password`.\n", r.Console)
	default:
		fmt.Fprintf(w, "\nThe web console is at %s, and on every other member.\n", r.Console)
	}
	others := slices.Sorted(maps.Keys(r.Tokens))
	for _, name := range others {
		command := textfmt.Shell("pollux", "setup", "--name", name)
		if slices.Contains(s.admit, name+"="+string(pki.RoleWitness)) {
			command += " --witness"
		}
		fmt.Fprintf(w, "\nNext, on %s, within %s: run `%s` and enter this token at the prompt:\n\n%s\n", name, shortDuration(s.valid), command, r.Tokens[name])
	}
	if len(others) > 0 {
		fmt.Fprintf(w, "\nNext: set up %s as described above. `pollux status` shows which members have joined.\n", strings.Join(others, " and "))
	} else {
		fmt.Fprintf(w, "\nNext: once `pollux status` shows all members, create a guest on a host: `pollux help guest create`.\n")
	}
}
