package emulated

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// missing is a prerequisite that this machine lacks.
type missing struct {
	what string // description
	pkg  string // the Debian package that provides it
}

// system holds the properties of this machine that determine how to install a package.
type system struct {
	codename string // of the Debian release; empty on other distributions
	apt      bool
	// releases and mirror are the suites and the mirror that apt uses.
	releases []string
	mirror   string
	fresh    bool // apt has no package lists yet, as in a new container
}

// defaultMirror is Debian's official mirror.
const defaultMirror = "http://deb.debian.org/debian"

// tooOld lists the Debian releases whose QEMU has an emulation bug. Their backports have a fixed version.
var tooOld = []string{"bookworm"}

// command returns the shell command with which root installs packages.
func (s system) command(packages []string) string {
	install := "apt-get install --no-install-recommends "
	update := s.fresh
	if slices.Contains(tooOld, s.codename) && slices.Contains(packages, packageQEMU) {
		backports := s.codename + "-backports"
		install += "-t " + backports + " "
		if !slices.Contains(s.releases, backports) {
			source := fmt.Sprintf("deb %s %s main", s.mirror, backports)
			install = "echo " + textfmt.Shell(source) + " >/etc/apt/sources.list.d/" + backports + ".list && apt-get update && " + install
			update = false
		}
	}
	if update {
		install = "apt-get update && " + install
	}
	return install + strings.Join(packages, " ")
}

// advise returns an error that lists everything missing and how to install it, or nil if nothing is.
func (s system) advise(all []missing) error {
	if len(all) == 0 {
		return nil
	}
	var what, packages []string
	for _, m := range all {
		what = append(what, m.what)
		packages = append(packages, m.pkg)
	}
	list := strings.Join(what, ", ")
	if !s.apt {
		return fmt.Errorf("an emulated host needs %s: in Debian, the packages %s", list, strings.Join(packages, " "))
	}
	return fmt.Errorf("an emulated host needs %s. As root run:\n%s", list, s.command(packages))
}

// thisSystem queries apt, which does not require root.
func thisSystem(ctx context.Context) system {
	s := system{mirror: defaultMirror}
	if f, err := os.Open("/etc/os-release"); err == nil {
		defer f.Close()
		s.codename = codename(bufio.NewScanner(f))
	}
	out, err := exec.CommandContext(ctx, "apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE)", "Created-By: Packages").Output()
	if s.apt = !errors.Is(err, exec.ErrNotFound); !s.apt {
		return s
	}
	for line := range strings.Lines(string(out)) {
		uri, release, _ := strings.Cut(strings.TrimSpace(line), " ")
		s.releases = append(s.releases, release)
		// A URI with a password must not appear in a command that users copy.
		if (release == s.codename || release == "stable") && !strings.Contains(uri, "@") {
			s.mirror = strings.TrimSuffix(uri, "/")
		}
	}
	lists, _ := filepath.Glob("/var/lib/apt/lists/*_Packages*") // the pattern is valid
	s.fresh = len(lists) == 0
	return s
}

// codename returns the release codename from os-release, or "" if the system is not Debian.
func codename(in *bufio.Scanner) string {
	values := make(map[string]string)
	for in.Scan() {
		key, value, _ := strings.Cut(in.Text(), "=")
		values[key] = strings.Trim(value, `"'`)
	}
	if values["ID"] != "debian" {
		return ""
	}
	return values["VERSION_CODENAME"]
}
