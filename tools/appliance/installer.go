// Package appliance is the installer on the medium that `make appliance` builds. It asks questions or reads an answer
// file, and executes the plan that package installplan derives from the answers. It writes to no disk before the
// erasure is confirmed.
package appliance

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/appliance/installplan"
)

// Hardware is the installer's interface to the machine. Server is the real implementation.
type Hardware interface {
	Prepare(context.Context) error
	Probe(context.Context) (installplan.Machine, error)
	Answers(context.Context) ([]byte, error)
	Do(context.Context, installplan.Step) error
	Release(context.Context)
}

// Installer interacts with the operator at the console.
type Installer struct {
	Hardware Hardware
	In       *bufio.Reader
	Out      io.Writer
	// Secret reads a line without echoing it.
	Secret func() (string, error)
}

// Run returns nil once the machine is installed and can be restarted. After a failed installation it prints the error
// and continues interactively.
func (in *Installer) Run(ctx context.Context) error {
	in.printf("\nThis installs a Pollux host or witness. Verifying the installation image...\n")
	if err := in.Hardware.Prepare(ctx); err != nil {
		return err
	}
	done, err := in.unattended(ctx)
	for !done {
		if errors.Is(err, io.EOF) || ctx.Err() != nil {
			return err
		}
		if err != nil {
			in.printf("\nInstallation failed: %s\n\n", textfmt.Lines(err.Error()))
			if _, err := in.line("Press Enter to install interactively"); err != nil {
				return err
			}
		}
		err = in.interactive(ctx)
		done = err == nil
	}
	return nil
}

func (in *Installer) printf(format string, v ...any) { fmt.Fprintf(in.Out, format, v...) }

// unattended installs without questions, if there is an answer file.
func (in *Installer) unattended(ctx context.Context) (done bool, err error) {
	file, err := in.Hardware.Answers(ctx)
	if file == nil || err != nil {
		return false, err
	}
	m, err := in.Hardware.Probe(ctx)
	if err != nil {
		return false, err
	}
	in.showDisks(m.Disks) // shows the identifiers to use in an answer file
	in.showNICs(m.NICs)
	a, err := installplan.Read(file, m)
	if err != nil {
		return false, fmt.Errorf("no disk was modified because of errors in %s:\n%w", answersFile, err)
	}
	p, err := installplan.New(a, m, identity())
	if err != nil {
		return false, err
	}
	in.showAnswers(a, p.Disks)
	err = in.install(ctx, p)
	return err == nil, err
}

func (in *Installer) interactive(ctx context.Context) error {
	for a := (installplan.Answers{}); ; {
		m, err := in.Hardware.Probe(ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(m.Disks, func(d installplan.Disk) bool { return d.Unfit() == "" }) {
			in.showDisks(m.Disks)
			return errors.New("no disk to install on: attach one, or create a volume in the RAID controller")
		}
		if len(m.NICs) == 0 {
			return errors.New("no supported NIC found")
		}
		if a, err = in.ask(m, a); err != nil {
			return err
		}
		p, err := installplan.New(a, m, identity())
		if err != nil {
			return err
		}
		in.showAnswers(a, p.Disks)
		names, err := in.line("Type each disk name to erase " + strings.Join(p.DiskNames(), " ") + " and install, or anything else to go back")
		if err != nil {
			return err
		}
		if !p.ConfirmedBy(names) {
			continue
		}
		if err := in.install(ctx, p); err != nil {
			return err
		}
		_, _ = in.line("Press Enter to restart") // the installation is complete, whatever the input
		return nil
	}
}

func (in *Installer) install(ctx context.Context, p *installplan.Plan) error {
	// While the operator was deciding, another disk may have taken the name.
	m, err := in.Hardware.Probe(ctx)
	if err != nil {
		return err
	}
	for _, d := range p.Disks {
		if !slices.Contains(m.Disks, d) {
			return fmt.Errorf("%s has changed since it was selected; no disk was modified", d.Name)
		}
	}
	title := ""
	for _, s := range p.Steps {
		if s.Title != "" {
			title = s.Title
			in.printf("%s...\n", title)
		}
		if err := in.Hardware.Do(ctx, s); err != nil {
			in.Hardware.Release(ctx)
			return fmt.Errorf("%s on %s: %w", title, strings.Join(p.DiskNames(), " and "), err)
		}
	}
	in.printf("\nInstalled. After the restart, log in as root here or over ssh: `pollux setup` starts automatically.\n")
	return nil
}

func identity() installplan.Identity {
	uuid := func() string {
		var b [16]byte
		_, _ = rand.Read(b[:]) // it never fails
		b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
		return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
	}
	return installplan.Identity{Machine: uuid(), EFI: uuid(), System: uuid(), State: uuid(), LUKS: uuid(), Array: uuid()}
}
