package appliance

import (
	"cmp"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/appliance/installplan"
)

// none is typed to leave an answer empty instead of accepting the default.
const none = "none"

func (in *Installer) line(question string) (string, error) {
	in.printf("%s: ", question)
	text, err := in.In.ReadString('\n')
	return strings.TrimSpace(text), err
}

// ask asks all questions, with the previous round's answers as defaults.
func (in *Installer) ask(m installplan.Machine, before installplan.Answers) (installplan.Answers, error) {
	in.printf("\nPress Enter to accept the default in brackets. Nothing is written until you confirm.\n\n")
	a := installplan.Answers{}
	for _, q := range installplan.Questions {
		if !q.Applies(a) {
			continue
		}
		switch q.Key {
		case installplan.Target:
			in.showDisks(m.Disks)
		case installplan.MainNIC:
			in.showNICs(m.NICs)
			in.printf("To bond NICs, enter several names separated by spaces.\n")
		}
		var err error
		if a[q.Key], err = in.answer(q, cmp.Or(before[q.Key], q.Default(m)), a, m); err != nil {
			return nil, err
		}
	}
	var err error
	if a[installplan.RecoveryKey] = before[installplan.RecoveryKey]; a.Encrypted() && a[installplan.RecoveryKey] == "" { // a saved key stays valid
		if a[installplan.RecoveryKey], err = in.recoveryKey(); err != nil {
			return nil, err
		}
	}
	a[installplan.Password], err = in.password()
	return a, err
}

// answer repeats a question until the answer is valid.
func (in *Installer) answer(q installplan.Question, proposal string, a installplan.Answers, m installplan.Machine) (string, error) {
	question := q.Text
	if !q.Needed {
		proposal = cmp.Or(proposal, none)
	}
	if proposal != "" {
		question += " [" + textfmt.Short(proposal, 40) + "]"
	}
	for {
		text, err := in.line(question)
		if err != nil {
			return "", err
		}
		if text = cmp.Or(text, proposal); text == none && !q.Needed {
			text = ""
		}
		if err = q.Check(text, a, m); err == nil {
			return text, nil
		}
		in.printf("  %s\n", textfmt.Text(err.Error()))
	}
}

func (in *Installer) password() (string, error) {
	secret := func(question string) (string, error) {
		in.printf("%s: ", question)
		defer in.printf("\n")
		return in.Secret()
	}
	for {
		first, err := secret("Root password (US keyboard layout)")
		if err != nil {
			return "", err
		}
		if err := installplan.CheckPassword(first); err != nil {
			in.printf("  %s\n", err)
			continue
		}
		second, err := secret("Repeat the password")
		if err != nil || first == second {
			return first, err
		}
		in.printf("  the passwords do not match\n")
	}
}

func (in *Installer) table(rows [][]string) {
	w := tabwriter.NewWriter(in.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w)
	for _, row := range rows {
		for i := range row {
			row[i] = textfmt.Short(row[i], 100)
		}
		fmt.Fprintf(w, "  %s\n", strings.Join(row, "\t"))
	}
	fmt.Fprintln(w)
	_ = w.Flush() // there is nowhere to report a console error
}

func holds(d installplan.Disk) string { return "contains " + cmp.Or(d.Holds, "no recognized data") }

func (in *Installer) showDisks(disks []installplan.Disk) {
	rows := [][]string{{"DISK", "SIZE", "MODEL", "SERIAL OR WWN", ""}}
	for _, d := range disks {
		rows = append(rows, []string{d.Name, installplan.Size(d.Bytes), d.Model, d.ID(disks), cmp.Or(d.Unfit(), holds(d))})
	}
	in.table(rows)
}

func (in *Installer) showNICs(nics []installplan.NIC) {
	rows := [][]string{{"NIC", "MAC", "DRIVER", "LINK"}}
	for _, c := range nics {
		rows = append(rows, []string{c.Name, c.MAC, c.Driver, map[bool]string{true: "yes", false: "no"}[c.Link]})
	}
	in.table(rows)
}

func (in *Installer) showAnswers(a installplan.Answers, disks []installplan.Disk) {
	var rows [][]string
	for _, q := range installplan.Questions {
		if a[q.Key] != "" {
			rows = append(rows, []string{string(q.Key), strings.ReplaceAll(a[q.Key], "\n", " ")})
		}
	}
	in.table(rows)
	for _, d := range disks {
		about := strings.Join(strings.Fields(installplan.Size(d.Bytes)+" "+d.Model+" "+d.Serial), " ")
		in.printf("All data on %s (%s) will be erased. It %s.\n", d.Name, textfmt.Text(about), textfmt.Text(holds(d)))
	}
}
