package windows

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const publisher = "Microsoft Windows Hardware Compatibility Publisher"

var (
	whql        = certificate(publisher, "Microsoft")
	attested    = certificate(publisher, "Microsoft", asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 10, 3, 5, 1})
	crossSigned = certificate("Some Root", "Microsoft Code Verification Root")
	testSigned  = certificate("Red Hat Inc.", "Red Hat Inc.")
)

func certificate(subject, issuer string, usage ...asn1.ObjectIdentifier) string {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(bytes.NewReader(bytes.Repeat([]byte{1}, 64)),
		&x509.Certificate{Subject: pkix.Name{CommonName: subject}, UnknownExtKeyUsage: usage, SubjectKeyId: make([]byte, 256)}, // as long as a real one
		&x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, key.Public(), key)
	if err != nil {
		panic(err)
	}
	return string(der)
}

func TestSignaturesForServer2012R2(t *testing.T) {
	need(t)
	image := phony{build: "9600", mbr: true}.disk(t)
	for i, signature := range []string{"", testSigned, attested, crossSigned} {
		_, printed, code := importDisk(t, signedISO(t, signature, "2k12R2"), image)
		refused := code == 1 && strings.Contains(printed, "viostor for Windows Server 2012 R2 is test-signed") && strings.Contains(printed, "0.1.215")
		if signature == crossSigned && code != 0 || signature != crossSigned && !refused {
			t.Errorf("signature %d: exit code %d: %s", i, code, printed)
		}
	}
}

// Without virtio drivers that it accepts, Windows gets devices for its own. Only their start values change.
func TestWindowsWithItsOwnDrivers(t *testing.T) {
	need(t)
	const service = "[\\ControlSet002\\Services\\storahci"
	p := phony{build: "9600", set: 2, loaders: []string{windowsLoader}, system: service + "]\n\"Start\"=dword:00000003\n" + service + "\\StartOverride]\n\"0\"=dword:00000003\n"}
	image := p.disk(t)
	was := files(t, image, windowsAt)
	for medium, wantText := range map[string]string{"": "loads storahci at boot", signedISO(t, testSigned, "2k12R2"): "is test-signed"} {
		plan, disk := uploadWindows(t, image, medium)
		if !strings.Contains(plan.Verdict, "should boot") || !strings.Contains(fmt.Sprint(plan.Changes), wantText) {
			t.Errorf("%+v", plan)
		}
		is := files(t, disk, windowsAt)
		same(t, "C:", is, was, map[string]string{systemHive: is[systemHive]})
		same(t, "SYSTEM", registry(t, is[systemHive]), registry(t, was[systemHive]),
			map[string]string{"/ControlSet002/Services/storahci/Start": "DWORD,0x00000000", "/ControlSet002/Services/storahci/StartOverride/0": ""})
		same(t, "EFI", files(t, disk, efiAt), files(t, image, efiAt), map[string]string{defaultLoader: windowsLoader})
	}
	patch(t, image, windowsAt*512+3, []byte("-FVE-FS-"))
	if plan, _ := uploadWindows(t, image, ""); !strings.Contains(plan.Verdict, "may not boot") || !strings.Contains(fmt.Sprint(plan.Actions), "BitLocker") {
		t.Errorf("an encrypted Windows: %+v", plan)
	}
}

// The import makes an installed agent's freezes copy-only, and sets the hardware clock to Windows' time zone instead of the host's.
func TestSettingsOfWindows(t *testing.T) {
	need(t)
	const provider = "[\\ControlSet002\\Services\\QEMU Guest Agent VSS Provider]\n\"VssOption\"=dword:00000001\n"
	const zone = "[\\ControlSet002\\Control\\TimeZoneInformation]\n"
	for values, offset := range map[string]int32{
		`"ActiveTimeBias"=dword:0000012c`: -5 * 3600, `"ActiveTimeBias"=dword:ffffff88`: 2 * 3600,
		`"ActiveTimeBias"=dword:0000012c` + "\n" + `"RealTimeIsUniversal"=dword:00000001`: 0,
	} {
		p := phony{set: 2, loaders: []string{windowsLoader}, system: provider + zone + values + "\n"}
		plan, disk := uploadWindows(t, p.disk(t), "")
		if s := plan.Spec; s.Clock != raftstate.ClockUTC || s.ClockOffset != offset {
			t.Errorf("%s: the clock is %s%+d", values, s.Clock, s.ClockOffset)
		}
		if got := registry(t, files(t, disk, windowsAt)[systemHive])["/controlset002/services/qemu guest agent vss provider/vssoption"]; got != "DWORD,0x00000005" {
			t.Errorf("VssOption is %q", got)
		}
	}
}

// uploadWindows imports a disk image as the library does.
func uploadWindows(t *testing.T, image, medium string) (plan *images.ImportPlan, disk string) {
	job := images.ImportJob{Options: images.ImportOptions{MemoryBytes: 1 << 30, Windows: true, Networks: []string{"lan"}}, File: image, DriverFile: medium, Target: t.TempDir() + "/disks"}
	input, err := json.Marshal(job)
	must(t, err)
	var last images.ImportReport
	for line := range strings.Lines(run(t, string(input), polluxBinary, images.ImportCommand)) {
		must(t, json.Unmarshal([]byte(line), &last))
	}
	if last.Plan == nil || last.Plan.Spec.Disks[0].Bus != raftstate.BusSATA || last.Plan.Spec.Nets[0].Model != raftstate.NICE1000 {
		t.Fatalf("%s %+v", last.Error, last.Plan)
	}
	return last.Plan, job.Target + "/disk0.raw"
}
