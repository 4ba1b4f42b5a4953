package lab

import (
	"context"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts"
)

// night is an operator's: a cluster that he makes from packages, its guest, whose clients must notice nothing, and the mail that he gets.
type night struct {
	*operator
	*clients
	mail *parts.Server
}

const (
	nightAddress = "night@hospital.example"
	nightLogin   = "a long night" // the operator's password
	// mailLimit is for the mail that it is over, too. Where hosts were too busy to answer meanwhile, there are many mails, and their gaps grow.
	mailLimit = 15 * time.Minute
)

// An operator's night: from packages on bare machines to a protected guest; a host loses power, a mail reports it, its
// link leads to what to do, the host comes back; then an upgrade and the month's report. No client of the guest loses a
// reply or its connection. With POLLUX_SCREENSHOTS=DIRECTORY it saves screenshots of the pages that the operator sees.
func TestOperatorsNight(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	older, newer := packageOf(t, "v1.2.0"), packageOf(t, "v1.2.1")
	n := &night{operator: newOperator(ctx, t, "")}
	n.install(ctx, older)
	n.clients = call(ctx, n.trial, guestAddress(), servedThink)
	n.wantsMail(ctx)
	r := n.opens(n.losesAHost(ctx))
	r.takesTheAlarm()
	n.repairs(ctx)
	r.switchesOver("a")
	n.gotMail("Cleared: guest ehr is not protected")
	n.upgrades(ctx, newer)
	n.reports(ctx)
	if report := r.downloads(); !strings.Contains(report, "ehr") || !strings.Contains(report, "the daemon of a, which is to hold the guest's replica, is not responding") {
		t.Errorf("the page's report does not explain why the guest was not protected:\n%s", report)
	}
	n.verifyHistory(ctx)
}

// guestAddress is the guest's, on the network of its clients.
func guestAddress() string { return LAN.Address(firstMachine - 2).String() }

// packageOf makes the package of a version from the working tree.
func packageOf(t *testing.T, version string) string {
	t.Helper()
	return parts.File(t, parts.Release(t, "../..", simulated(t, version), version, ""), "*.deb")
}

// gets copies a package to a machine and installs it.
func (n *night) gets(ctx context.Context, machine, deb string) {
	n.Helper()
	f, err := os.Open(deb)
	if err != nil {
		n.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		n.Fatal(err)
	}
	n.must("the package is on "+machine, n.run(ctx, machine, "cat >/tmp/pollux.deb", string(b), io.Discard, io.Discard))
	// The shell's own dpkg is busybox's.
	n.types(ctx, machine, "/usr/bin/dpkg -i /tmp/pollux.deb", "")
}

// install makes a cluster of three bare machines, and a protected guest.
func (n *night) install(ctx context.Context, deb string) {
	n.Helper()
	n.began = time.Now()
	for _, m := range []string{"a", "b", "w"} {
		n.gets(ctx, m, deb)
	}
	n.protect(ctx, "ehr")
	n.Logf("FROM THE FIRST COMMAND TO PROTECTED: %.0f s", time.Since(n.began).Seconds())
}

// wantsMail has the cluster notify the operator of alarms, through a real mail server.
func (n *night) wantsMail(ctx context.Context) {
	n.Helper()
	workstation := n.l.Client("client")
	server, ca := parts.Mail(n, func(argv ...string) *exec.Cmd { return workstation.Command(n.Context(), argv...) }, workstation.Address(Control), "587")
	n.mail = server
	n.must("the server's certificate is there", n.run(ctx, "w", "cat >/root/mail.pem", ca, io.Discard, io.Discard))
	n.types(ctx, "w", "pollux alert add email night --to "+nightAddress+" --server "+net.JoinHostPort(workstation.Address(Control).String(), "587")+
		" --user pollux --password-file - --ca /root/mail.pem", "right")
	n.types(ctx, "w", "pollux alert test night", "")
	n.gotMail("test alert")
	n.types(ctx, "w", "pollux user add ada --role administrator --password-file -", nightLogin)
}

// gotMail waits for a mail that has all these texts, in its subject or its body, and returns both.
func (n *night) gotMail(texts ...string) string {
	n.Helper()
	for end := time.Now().Add(mailLimit); ; {
		raw := n.mail.Until(n, "Sent by ", time.Until(end))
		_, raw, _ = strings.Cut(raw, "FOR "+nightAddress+"\n")
		m, err := mail.ReadMessage(strings.NewReader(raw))
		if err != nil {
			n.Fatalf("%v\n%s", err, raw)
		}
		body := m.Body
		if m.Header.Get("Content-Transfer-Encoding") == "quoted-printable" {
			body = quotedprintable.NewReader(body)
		}
		b, _ := io.ReadAll(body)                                                    // the end of the last line is the next mail's
		subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject")) // a shortened one is not ASCII
		if err != nil {
			n.Fatal(err)
		}
		text := subject + "\n\n" + string(b)
		n.Logf("%6.1f s  A MAIL: %s", time.Since(n.began).Seconds(), text)
		missing := false
		for _, want := range texts {
			missing = missing || !strings.Contains(text, want)
		}
		if !missing {
			return text
		}
	}
}

// losesAHost pulls the plug of the host on which the guest runs. The guest goes on, and the operator gets a mail. It returns the mail's link.
func (n *night) losesAHost(ctx context.Context) (link string) {
	n.Helper()
	began := n.recorder.Now()
	n.must("the plug of a is pulled", n.machines["a"].powerCut())
	n.answers(ctx)
	n.Logf("the clients had no answer for %.1f s", n.recorder.LongestSilence(began, n.recorder.Now()).Duration().Seconds())
	// The subject names the incident.
	text := n.gotMail("Pollux: ACT NOW: ", "guest ehr is not protected", "Now: Guest ehr would not survive the loss of host b")
	found := regexp.MustCompile(`Page: +(https://\S+)`).FindStringSubmatch(text)
	if found == nil {
		n.Fatal("the mail has no link")
	}
	return found[1]
}

// repairs gives the host its power back.
func (n *night) repairs(ctx context.Context) {
	n.Helper()
	n.must("host a has power again", n.machines["a"].powerOn(ctx))
	n.serve(ctx, "a")
	n.insists(ctx, "b", "pollux guest protect ehr")
}

// upgrades brings all members to a newer version, in the order that pollux recommends.
func (n *night) upgrades(ctx context.Context, deb string) {
	n.Helper()
	next := regexp.MustCompile(`(?m)^Next.*: on ([a-z]) install version`)
	machine := "w"
	for range 3 {
		n.gets(ctx, machine, deb)
		n.restart(ctx, machine)
		var plan string
		n.until(ctx, "nothing speaks against the next step", 2*time.Second, func() (bool, error) {
			var out strings.Builder
			err := n.run(ctx, "w", "pollux upgrade plan", "", &out, &out)
			plan = out.String()
			return err == nil, err
		})
		n.Log(plan)
		m := next.FindStringSubmatch(plan)
		if m == nil {
			return
		}
		machine = m[1]
	}
	n.Error("after three machines the upgrade is not done")
}

// reports reads what the month was like.
func (n *night) reports(ctx context.Context) {
	n.Helper()
	n.types(ctx, "w", "pollux why ehr", "")
	if report := n.types(ctx, "w", "pollux report", ""); !strings.Contains(report, "the daemon of a, which is to hold the guest's replica, is not responding") {
		n.Error("the report does not say why the guest was not protected")
	}
}
