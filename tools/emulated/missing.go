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

// missing is something that this machine lacks.
type missing struct {
	what string // in words
	pkg  string // Debian's package that has it
}

// system is what of this machine decides how a package is installed.
type system struct {
	codename string // of its release of Debian; empty: it is another distribution
	apt      bool
	// releases are those that apt gets packages from, mirror where it gets them.
	releases []string
	mirror   string
	fresh    bool // apt has never read a list of packages, as in a new container
}

// defaultMirror is Debian's own.
const defaultMirror = "http://deb.debian.org/debian"

// tooOld are releases of Debian whose own QEMU computes wrong. Their backports have a good one.
var tooOld = []string{"bookworm"}

// command is what root runs to install packages.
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

// advise says all that is missing, and how to get it.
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

// thisSystem asks apt, which needs no root for it.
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
		// One with a password is not for a command that people copy.
		if (release == s.codename || release == "stable") && !strings.Contains(uri, "@") {
			s.mirror = strings.TrimSuffix(uri, "/")
		}
	}
	lists, _ := filepath.Glob("/var/lib/apt/lists/*_Packages*") // the pattern is good
	s.fresh = len(lists) == 0
	return s
}

// codename is that of a Debian's release, from its os-release.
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
