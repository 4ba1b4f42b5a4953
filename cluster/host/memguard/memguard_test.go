package memguard

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

type files map[string]string

func host(t *testing.T, sets ...files) string {
	root, all := t.TempDir(), files{}
	for _, set := range sets {
		maps.Copy(all, set)
	}
	for name, content := range all {
		name = filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(content+"\n"), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestAKernelThatZeroesPagesPanicsInstead(t *testing.T) {
	const unfixed, fixed = "0000000000000000 T generic_error_remove_page", "0000000000000000 t shmem_error_remove_page"
	for _, c := range []struct{ release, symbols, want string }{
		{"5.10.0-9-amd64", unfixed, "0"}, {"5.16.20", unfixed, "0"}, {"5.14.0-70.el9.x86_64", unfixed, "0"}, {"5.15.0", "", "0"},
		{"5.14.0-503.el9.x86_64", unfixed + "\n" + fixed, "1"}, {"6.1.0", "", "1"},
	} {
		root := host(t, files{"proc/sys/kernel/osrelease": c.release, "proc/kallsyms": c.symbols, recoverySysctl: "1"})
		g := New(root)
		for range 2 { // sysctl resets it in between
			if err := errors.Join(write("1", root, recoverySysctl), g.Apply()); err != nil || read(root, recoverySysctl) != c.want {
				t.Errorf("%s: recovery is %s: %v", c.release, read(root, recoverySysctl), err)
			}
		}
	}
}

func TestAKernelThatZeroesPagesAndIsReadOnly(t *testing.T) {
	root := host(t, files{"proc/sys/kernel/osrelease": "5.10.0", "proc/sys/vm/swappiness": "60"})
	if err := New(root).Apply(); err != nil {
		t.Errorf("without CONFIG_MEMORY_FAILURE: %v", err)
	}
	if err := os.Symlink("/proc/sys/kernel/ostype", filepath.Join(root, recoverySysctl)); err != nil { // not even root can write it
		t.Fatal(err)
	}
	if err := New(root).Apply(); err == nil || !strings.Contains(err.Error(), "memory_failure_recovery = 0") {
		t.Error(err)
	}
}

func TestSwap(t *testing.T) {
	const top, service = cgroupRoot + "/", cgroupRoot + "/system.slice/pollux.service/" + swapMax
	swap := files{"proc/swaps": "Filename Type Size Used Priority\n/dev/sda2 partition 999420 0 -2"}
	v2 := files{top + "cgroup.controllers": "cpu io memory pids", "proc/self/cgroup": "0::/system.slice/pollux.service"}
	v1 := files{"proc/self/cgroup": "4:memory:/system.slice/pollux.service\n0::/system.slice/pollux.service"}
	atRoot := files{"proc/self/cgroup": "0::/", top + "cgroup.subtree_control": "", top + "pollux/" + swapMax: "max", top + "pollux/cgroup.procs": ""}
	for name, c := range map[string]struct {
		host []files
		want files // nil: refused
	}{
		"a unit without the limit": {[]files{swap, v2, {service: "max"}}, files{service: "0"}},
		"no swap space yet":        {[]files{v2, {service: "max"}}, files{service: "0"}},
		"a limit on the slice":     {[]files{swap, v2, {top + "system.slice/" + swapMax: "0"}}, files{}},
		"a container":              {[]files{swap, v2, {"proc/self/cgroup": "0::/", top + swapMax: "max"}}, files{top + swapMax: "0"}},
		"no service manager": {[]files{swap, v2, atRoot},
			files{top + "cgroup.subtree_control": "+memory", top + "pollux/" + swapMax: "0", top + "pollux/cgroup.procs": strconv.Itoa(os.Getpid())}},
		"no swap accounting":     {[]files{swap, v2}, nil},
		"cgroup v1":              {[]files{swap, v1}, nil},
		"cgroup v1 without swap": {[]files{v1, {"proc/swaps": "Filename Type Size Used Priority"}}, files{}},
	} {
		root := host(t, c.host...)
		if err := New(root).Apply(); (err != nil) != (c.want == nil) {
			t.Errorf("%s: %v", name, err)
		}
		for file, want := range c.want {
			if got := read(root, file); got != want {
				t.Errorf("%s: %s is %q", name, file, got)
			}
		}
	}
}
