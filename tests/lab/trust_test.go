package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// trustScript prints what the kernel detects of Secure Boot and the TPM, and runs the sealer. The TPM also has SHA-384
// and SHA-512 PCRs, for which Debian's kernel has only modules while it starts.
const trustScript = `mkdir /efi
mount -t efivarfs efivarfs /efi
mount -t securityfs securityfs /sys/kernel/security
dmesg -r -s 1000000 | grep -iE '^<[0-3]>|WARNING: CPU|ACPI.*(error|warning)|firmware bug' | grep -vE 'ima: Can not allocate sha(384|512)' | sed 's/^/L2: complaint: /'
dmesg -s 1000000 | grep -E 'Secure boot|CA 2023' | sed 's/^/L2: /'
echo "L2: log of $(wc -c </sys/kernel/security/tpm0/binary_bios_measurements) bytes"
ifconfig eth0 10.99.0.5 up
/sealer
`

// confinedSWTPM shows who the host's swtpm is, and what it sees.
const confinedSWTPM = `p=$(pidof swtpm)
grep -E '^(Uid|CapBnd|NoNewPrivs|Seccomp):' /proc/$p/status | xargs
echo sees $(ls /proc/$p/root)
for n in net pid; do [ $(readlink /proc/$p/ns/$n) != $(readlink /proc/1/ns/$n) ] || echo shares $n; done
`

var sealerLine = regexp.MustCompile(`L2: boot (\S+) round (\d+) secret (\S+)\.`)

// sealing is the sealer's latest report.
type sealing struct {
	boot   string
	round  int
	secret string
}

// trustTrial is a guest with Secure Boot and a TPM.
type trustTrial struct {
	*trial
	last sealing
}

// awaitRound waits until a guest has completed another TPM round on the host that runs it. Its secret must never
// change.
func (s *trustTrial) awaitRound(ctx context.Context, guest, what string, anew bool) (consoleText string) {
	s.Helper()
	var first sealing
	s.until(ctx, what, time.Second, func() (bool, error) {
		g, err := s.c.Status(ctx, guest)
		if err != nil || g.Primary == "" || !s.l.Host(g.Primary).On() {
			return false, err
		}
		consoleText, err = s.c.Console(ctx, s.l.Host(g.Primary), guest)
		if strings.Contains(consoleText, "L2: FAILED") || strings.Contains(consoleText, "L2: complaint") {
			s.Fatalf("%s: %s", what, end(consoleText, 3000))
		}
		lines := sealerLine.FindAllStringSubmatch(consoleText, -1)
		if len(lines) == 0 {
			return false, fmt.Errorf("%w: %s", err, end(consoleText, 1000))
		}
		line := lines[len(lines)-1]
		now := sealing{boot: line[1], secret: line[3]}
		now.round, _ = strconv.Atoi(line[2])
		if first == (sealing{}) { // it may be from before
			first = now
		}
		if now == first || anew && now.boot == s.last.boot {
			return false, errors.New(end(consoleText, 1000))
		}
		if !anew && now.boot != s.last.boot || s.last.secret != "" && now.secret != s.last.secret {
			s.Fatalf("%s: the guest reports %+v after %+v", what, now, s.last)
		}
		s.last = now
		return true, nil
	})
	return consoleText
}

// bootedSecurely checks a guest's boot output.
func bootedSecurely(t *testing.T, consoleText string) {
	t.Helper()
	t.Log(consoleText)
	for _, want := range []string{"Access Denied", "Secure boot enabled", "Windows UEFI CA 2023", "Microsoft UEFI CA 2023", `log of \d{4,} bytes`} {
		if !regexp.MustCompile(want).MatchString(consoleText) {
			t.Errorf("the guest did not print %q", want)
		}
	}
	if bad := regexp.MustCompile(`L2: (unsigned|FAILED|complaint)`).FindString(consoleText); bad != "" {
		t.Errorf("the guest printed %q", bad)
	}
}

// runSealer runs the guest until it has unsealed its secret, and kills it.
const runSealer = `
pollux vm run --firmware uefi --secure-boot --tpm --firmware-vars /vars --disk /disk0.raw --disk /disk1.raw --memory 256M </dev/null >/said 2>&1 &
p=$!
until grep -qE 'round 2 |L2: FAILED' /said || ! kill -0 $p; do sleep 1; done
kill -9 $p
cat /said
`

// Debian's shim, GRUB and kernel boot with Secure Boot, and an unsigned binary does not. The guest seals a secret to
// what has booted, as BitLocker does, and recovers it after its process was killed.
func TestSecureBootAndTPMAlone(t *testing.T) {
	Need(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	disks := signedDisks(ctx, t)
	pollux, errBinary := Binary(ctx)
	libraries, err := artifacts.Libraries(ctx, "", ipc.DefaultSWTPM)
	if err := errors.Join(errBinary, err); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"/bin/pollux": pollux, "/disk0.raw": disks["disk0.raw"], "/disk1.raw": disks["disk1.raw"]}
	for _, name := range append(libraries, ipc.DefaultSWTPM, firmware.DefaultCode, firmware.DefaultVars) {
		files[name] = name
	}
	err = LoneForFirmware(ctx, files, t.Logf, func(m *emulator.Machine) error {
		var secrets []string
		for range 2 {
			out := &transcript{}
			err := m.Run(ctx, emulator.Command{Argv: []string{"sh", "-c", runSealer}, Stdin: strings.NewReader(""), Stdout: out, Stderr: out})
			bootedSecurely(t, out.String())
			line := sealerLine.FindStringSubmatch(out.String())
			if err != nil || line == nil {
				return errors.Join(err, errors.New("the guest has no secret"))
			}
			secrets = append(secrets, line[3])
		}
		if secrets[0] != secrets[1] {
			t.Errorf("the secrets are %q", secrets)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// The same guest on a pair. PCRs and secret outlive all that may happen to it, and the secret is there after each kind of boot.
func TestSecureBootAndTPM(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	s := &trustTrial{trial: try(ctx, t, Options{Firmware: true, TPM: true, MemoryMiB: 1536, Data: signedDisks(ctx, t)})}
	a, b := s.l.Host("a"), s.l.Host("b")
	on := func(h *Host, script string) string {
		t.Helper()
		out, err := h.Exec(ctx, "sh", "-ec", script)
		s.must(script, err)
		return out
	}
	on(a, fmt.Sprintf("mkdir -p %s/guests/g; cp /data/disk0.raw /data/disk1.raw %[1]s/guests/g", StateDir))
	s.must("it is created", s.c.Create(ctx, "g", "--firmware", "uefi", "--secure-boot", "--tpm", "--memory", "256M", "--disk", "size=8M", "--disk", "size=40M", "--net", "bridge=lan"))
	s.must("it starts", s.c.Start(ctx, "g"))
	bootedSecurely(t, s.awaitRound(ctx, "g", "it seals its secret", true))
	confined := regexp.MustCompile(`^Uid:( \d{10}){4} CapBnd: 0+ NoNewPrivs: 1 Seccomp: 2\nsees lib lib64 tmp usr\n$`)
	if got := on(a, confinedSWTPM); !confined.MatchString(got) {
		t.Errorf("swtpm is not confined:\n%s", got)
	}

	on(a, "kill -9 $(pidof swtpm)")
	s.awaitRound(ctx, "g", "another swtpm stands in", false)
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	s.must("the plug of a is pulled", a.PowerCut())
	s.must("b takes over", s.c.WaitPrimary(ctx, "g", b))
	s.awaitRound(ctx, "g", "PCR and secret are on b", false)
	s.must("a is on again", a.PowerOn(ctx))
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))

	s.must("it is switched over", s.c.Switchover(ctx, "g"))
	s.awaitRound(ctx, "g", "PCR and secret are on a", false)
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))

	t.Log(on(a, "pollux guest drill g --address 10.99.0.5/24 --probe http://10.99.0.5/"))
	on(a, "pollux guest snapshot create g then --memory --wait 5m")
	on(a, "pollux guest suspend g --wait 5m; pollux guest resume g --wait 5m")
	s.awaitRound(ctx, "g", "they are there after a suspension", false)
	on(b, "pollux guest stop g --force --yes --wait 3m")
	for _, h := range []*Host{a, b} {
		s.until(ctx, "no swtpm is left on "+h.Name, time.Second, func() (bool, error) {
			out, err := h.Exec(ctx, "sh", "-c", "grep -l 'sw[t]pm' /proc/[0-9]*/cmdline; true")
			return err == nil && out == "", err
		})
	}
	on(a, "pollux guest snapshot revert g then --yes --start --wait 5m")
	s.awaitRound(ctx, "g", "they are those of the snapshot's memory", false)

	// The host that has not booted it has other firmware, which the TPM would measure.
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	if g, err := s.c.Status(ctx, "g"); err != nil || g.Primary != "b" {
		s.must("it is switched over", s.c.Switchover(ctx, "g"))
	}
	on(b, "pollux guest stop g --force --yes --wait 3m")
	s.must("the plug of a is pulled", a.PowerCut())
	on(b, "cp /data/other.fd "+firmware.DefaultCode)
	s.must("it starts", s.c.Start(ctx, "g"))
	s.awaitRound(ctx, "g", "the secret is there after a cold start on b", true)
	on(b, "pollux guest reset g --yes")
	s.awaitRound(ctx, "g", "and after a reset", true)

	on(b, "mkdir -p /data/backups; pollux guest backup g --host b --to /data/backups --wait 5m")
	on(b, "pollux guest stop g --force --yes --wait 3m")
	on(b, "pollux guest restore g --from /data/backups --host b --as copy --hosts b --start --wait 5m")
	_, err := s.c.Wait(ctx, "copy", "runs", func(g *console.Guest) bool { return g.Primary == "b" })
	s.must("the copy runs", err)
	s.awaitRound(ctx, "copy", "and in a guest that is made of a backup", true)
}

// signedDisks returns two disks: the first has an unsigned boot loader, the second Debian's, with its kernel and the
// sealer. other.fd is firmware that the guest would notice: it does not boot.
func signedDisks(ctx context.Context, t *testing.T) map[string]string {
	t.Helper()
	image, err := firmware.ReadImage("", "")
	if err == nil {
		err = image.CheckSecureBoot()
	}
	if err != nil {
		t.Skipf("needs lab: %v", err)
	}
	kernel, errKernel := artifacts.Fetch(ctx, artifacts.Cloud)
	sealer, errSealer := artifacts.Binary(ctx, "./tests/lab/sealer")
	shim, errShim := artifacts.Package(ctx, "shim-signed")
	grub, errGRUB := artifacts.Package(ctx, "grub-efi-amd64-signed")
	if err := errors.Join(errKernel, errSealer, errShim, errGRUB); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	clear(image.Code[firmware.CodeSize-16:]) // the reset vector
	if err := errors.Join(
		artifacts.WriteGuestInit(kernel, at("initrd"), trustScript, map[string]string{"/sealer": sealer}, "efivarfs"),
		os.WriteFile(at("other.fd"), image.Code, 0o600),
		os.WriteFile(at("unsigned.cfg"), []byte("echo L2: unsigned\nexit\n"), 0o600),
		os.WriteFile(at("grub.cfg"), []byte("linux /vmlinuz "+artifacts.GuestCmdline+"\ninitrd /initrd\nboot\n"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", `PATH=$PATH:/usr/sbin
grub-mkstandalone -O x86_64-efi -o unsigned --install-modules="echo normal minicmd" --locales= --fonts= --themes= boot/grub/grub.cfg=unsigned.cfg
truncate -s 8M disk0.raw
truncate -s 40M disk1.raw
for d in disk?.raw; do mkfs.vfat $d; mmd -i $d ::/EFI ::/EFI/BOOT ::/EFI/debian; done
mcopy -i disk0.raw unsigned ::/EFI/BOOT/BOOTX64.EFI
mcopy -i disk1.raw "$1/usr/lib/shim/shimx64.efi.signed" ::/EFI/BOOT/BOOTX64.EFI
mcopy -i disk1.raw "$2/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" ::/EFI/BOOT/grubx64.efi
mcopy -i disk1.raw grub.cfg ::/EFI/debian/
mcopy -i disk1.raw "$3" ::/vmlinuz
mcopy -i disk1.raw initrd ::/`, "sh", shim, grub, kernel.Image)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make the disks: %v: %s", err, out)
	}
	return map[string]string{"disk0.raw": at("disk0.raw"), "disk1.raw": at("disk1.raw"), "other.fd": at("other.fd")}
}
