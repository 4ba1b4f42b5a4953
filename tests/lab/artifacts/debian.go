package artifacts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// aptOptions are those of every call: as root apt drops its privileges, and complains where it may not write.
var aptOptions = []string{"-o", "APT::Sandbox::User=root"}

// unpack downloads Debian packages, unpacks them into one new folder, and has finish work on that before it gets its name.
func unpack(ctx context.Context, dir string, options []string, finish func(tree string) error, packages ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	work, err := os.MkdirTemp(filepath.Dir(dir), "package.")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	get := exec.CommandContext(ctx, "apt-get", append(append(options[:len(options):len(options)], "download"), packages...)...)
	get.Dir = work
	if out, err := get.CombinedOutput(); err != nil {
		return fmt.Errorf("download %s: %w: %s", packages, err, out)
	}
	debs, _ := filepath.Glob(work + "/*.deb")
	if len(debs) != len(packages) {
		return fmt.Errorf("apt-get download %s left %d packages", packages, len(debs))
	}
	for _, deb := range debs {
		if out, err := exec.CommandContext(ctx, "dpkg", "-x", deb, work+"/tree").CombinedOutput(); err != nil {
			return fmt.Errorf("unpack %s: %w: %s", deb, err, out)
		}
	}
	if err := finish(work + "/tree"); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(dir), os.Rename(work+"/tree", dir))
}

// backports has apt read the lists of Debian's backports, and adds the options with which it uses them.
func backports(ctx context.Context, options []string) ([]string, error) {
	mirror, codename, err := debian(ctx)
	if err != nil {
		return nil, err
	}
	return lists(ctx, options, "apt", fmt.Sprintf("deb %s %s-backports main\n", mirror, codename))
}

// debian asks apt where this machine gets packages, and of which release.
func debian(ctx context.Context) (mirror, codename string, err error) {
	out, err := exec.CommandContext(ctx, "apt-get", "indextargets", "--format", "$(REPO_URI) $(CODENAME)", "Created-By: Packages").Output()
	if err != nil {
		return "", "", fmt.Errorf("ask apt where it gets packages: %w", err)
	}
	release := regexp.MustCompile(`(?m)^(\S+) ([a-z]+)$`).FindSubmatch(out)
	if release == nil {
		return "", "", fmt.Errorf("apt gets packages from no release of Debian that has backports: %q", out)
	}
	return string(release[1]), string(release[2]), nil
}

// lists has apt read the lists of these sources, and adds the options with which it uses them and no others. They lie in the cache under
// this name: nothing of this machine's own apt changes.
func lists(ctx context.Context, options []string, name, sources string) ([]string, error) {
	dir := Cached(name)
	options = append(options[:len(options):len(options)],
		"-o", "Dir::Etc::SourceList="+dir+"/sources.list", "-o", "Dir::Etc::SourceParts=/dev/null",
		"-o", "Dir::State::Lists="+dir+"/lists", "-o", "Dir::Cache="+dir+"/cache")
	return options, Once(dir+".lock", func() error {
		if err := os.MkdirAll(dir+"/lists/partial", 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(dir+"/sources.list", []byte(sources), 0o644); err != nil {
			return err
		}
		update := exec.CommandContext(ctx, "apt-get", append(options[:len(options):len(options)], "update")...)
		if out, err := update.CombinedOutput(); err != nil {
			return fmt.Errorf("read the lists of %s: %w: %s", strings.TrimSpace(sources), err, out)
		}
		return nil
	})
}

// Package is the folder of an unpacked Debian package of this machine's release.
func Package(ctx context.Context, name string) (string, error) {
	dir := Cached("packages/" + name)
	return dir, Once(dir+".lock", func() error {
		if _, err := os.Stat(dir); err == nil {
			return nil
		}
		return unpack(ctx, dir, aptOptions, func(string) error { return nil }, name)
	})
}
