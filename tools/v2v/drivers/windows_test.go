package drivers

import (
	"fmt"
	"strings"
	"testing"
)

// tests/parts/windows has the tests with disks.

func TestReleaseOf(t *testing.T) {
	for registry, want := range map[string]string{
		"AMD64 ServerNT 9200": "2k12", "AMD64 ServerNT 9600": "2k12r2", "AMD64 LanmanNT 14393": "2k16", "amd64 ServerNT 17763": "2k19",
		"AMD64 ServerNT 19041": "2k19", "AMD64 ServerNT 20348": "2k22", "AMD64 ServerNT 26100": "2k25",
		"AMD64 WinNT 9200": "w8", "AMD64 WinNT 9600": "w8.1", "AMD64 WinNT 17763": "w10", "AMD64 WINNT 19045": "w10", "AMD64 WinNT 22000": "w11", "AMD64 WinNT 26100": "w11",
		"AMD64 WinNT 7601": "", "ARM64 WinNT 26100": "", "AMD64 WinNT new": "", "AMD64  20348": "", " ServerNT 20348": "",
	} {
		f := strings.Split(registry, " ")
		if r, err := releaseOf(f[0], f[1], f[2]); r.folder != want || (err == nil) != (want != "") {
			t.Errorf("%s: %+v, %v", registry, r, err)
		}
	}
}

func TestWithStage(t *testing.T) {
	for before, want := range map[string]string{
		"":                                    `%SystemRoot%\inf;%SystemRoot%\Setup`,
		`C:\Treiber für alle;`:                `C:\Treiber für alle;%SystemRoot%\Setup`,
		`%SystemRoot%\Setup\More`:             `%SystemRoot%\Setup\More;%SystemRoot%\Setup`,
		`%systemroot%\setup;%SystemRoot%\inf`: `%systemroot%\setup;%SystemRoot%\inf`,
	} {
		if got, longer := withStage(text("", regExpandable, before).asText()); got != want || longer != (want != before) {
			t.Errorf("%q becomes %q, %v", before, got, longer)
		}
	}
}

func TestWhichSignaturesWindowsAccepts(t *testing.T) {
	for s, want := range map[signing][3]bool{
		{}: {}, {whql: true}: {true, true, true}, {attested: true}: {false, true, true}, {cross: true}: {true, true, false},
	} {
		old, current := release{build: 9600}, release{build: 20348}
		if got := [3]bool{s.rejectedBy(old, true) == "", s.rejectedBy(current, false) == "", s.rejectedBy(current, true) == ""}; got != want {
			t.Errorf("%+v on Server 2012 R2, 2022, and 2022 with Secure Boot: %v", s, got)
		}
	}
}

func TestFallbackCopies(t *testing.T) {
	for files, want := range map[string]string{
		"debian/grubx64.efi": "debian/grubx64.efi:bootx64.efi",
		"ubuntu/fbx64.efi ubuntu/grub.cfg ubuntu/grubx64.efi ubuntu/shimx64.efi": "ubuntu/grubx64.efi:grubx64.efi ubuntu/shimx64.efi:bootx64.efi",
		"redhat/grub.conf redhat/grub.efi":                                       "redhat/grub.conf:bootx64.conf redhat/grub.efi:bootx64.efi",
		"[a-z]/grubx64.efi dell/diagnostics.efi":                                 "",
	} {
		_, copies := fallbackCopies(strings.Fields(strings.ReplaceAll(" "+files, " ", " ::/efi/")))
		if got := strings.NewReplacer("::/efi/", "", defaultFolder+"/", "").Replace(fmt.Sprint(copies)); got != "map["+want+"]" {
			t.Errorf("%s: %s", files, got)
		}
	}
}
