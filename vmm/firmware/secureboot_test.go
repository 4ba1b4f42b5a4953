package firmware

import (
	"bytes"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ulikunitz/xz/lzma"
)

var (
	compressedSection = parseGUID("ee4e5898-3914-4259-9d6e-dc7bd79403cf")
	secureBootDriver  = parseGUID("f0e6a44f-7195-41c3-ac64-54f202cd0a21")
	smmDriver         = parseGUID("2fa2a6da-11d5-4dc3-999a-749648b03c56")
)

// built is firmware with these drivers, and with no variables yet.
func built(t testing.TB, drivers ...guid) *Image {
	t.Helper()
	i := &Image{Code: make([]byte, CodeSize), Vars: bytes.Repeat([]byte{0xff}, VarsSize)}
	copy(i.Code[0x28:], "_FVH")
	copy(i.Vars[0x28:], "_FVH")
	copy(i.Vars[storeAt:], binary.LittleEndian.AppendUint32(signedStore[:], 0x4_0000-storeAt))
	section := bytes.NewBuffer(slices.Concat(compressedSection[:], []byte{24, 0, 1, 0}))
	w, err := lzma.WriterConfig{DictCap: lzma.MinDictCap}.NewWriter(section)
	for _, g := range drivers {
		if err == nil {
			_, err = w.Write(g[:])
		}
	}
	if err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	copy(i.Code[0x100:], section.Bytes())
	return i
}

// coldBoot prepares a file, and checks that all of it is mirrored.
func coldBoot(t *testing.T, file *memFile, i *Image, s BootOptions) (writes int, err error) {
	t.Helper()
	replicaBytes := bytes.Clone(file.b)
	m, f := newFlash(t, file)
	m.Do(func() { err = f.Prepare(i, s) })
	if mirror(m, replicaBytes); !bytes.Equal(replicaBytes, file.b) {
		t.Error("what the boot writes is not mirrored")
	}
	return len(m.Writes), err
}

func varsOf(t *testing.T, vars []byte) *variables {
	t.Helper()
	s, err := openVariables(vars)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// fingerprints are those of the entries of a variable, whose lists have one each.
func fingerprints(lists []byte) (all []string) {
	for len(lists) > 0 {
		size := binary.LittleEndian.Uint32(lists[16:])
		all, lists = append(all, fmt.Sprintf("%x", sha1.Sum(lists[28+16:size]))), lists[size:]
	}
	slices.Sort(all)
	return all
}

func TestSecureBoot(t *testing.T) {
	file, i := newFile(), built(t, secureBootDriver)
	boot := func(on bool) (*variables, int) {
		t.Helper()
		writes, err := coldBoot(t, file, i, BootOptions{SecureBoot: on})
		if err != nil {
			t.Fatal(err)
		}
		return varsOf(t, file.b), writes
	}
	if s, _ := boot(false); len(s.records) != 0 {
		t.Fatal("a guest without Secure Boot gets variables")
	}
	s, _ := boot(true)
	// As Microsoft publishes them (secureboot_objects, Templates/LegacyFirmwareDefaults.toml).
	for v, want := range map[variable][]string{
		platformKey:  {"3d8660c0cb2d57b189c3d7995572a552f75e48b5"},
		exchangeKeys: {"31590bfd89c9d74ed087dfac66334b3931254b30", "459ab6fb5e284d272d5e3e6abc8ed663829d632b"},
		allowed: {
			"3fb39e2b8bd183bf9e4594e72183ca60afcd4277", "45a0fa32604773c82433c3b7d59e7466b3ac0c67", "46def63b5ce61cf8ba0de2e6639c1019d0ed14f3",
			"580a6f4cc4e4b669b9ebdc1b2b3e087b80d0678d", "b5eeb4a6706048073f0ed296e7f580a790b59eaa",
		},
	} {
		if got := fingerprints(s.get(v)); !slices.Equal(got, want) {
			t.Errorf("%s has %s", v.name, got)
		}
	}
	// The guest revokes something, which stays revoked. What the firmware measures is the same at each boot.
	more := slices.Concat(s.get(revoked), signatureList(kindSHA256, ownerMicrosoft, make([]byte, 32)))
	if err := s.set(revoked, attrSigned, more); err != nil || !bytes.Equal(s.get(enforced), []byte{1}) {
		t.Fatalf("it is not on: %v", err)
	}
	was := bytes.Clone(file.b)
	if _, writes := boot(true); writes != 0 {
		t.Errorf("the next boot makes %d writes", writes)
	}
	if s, _ := boot(false); !bytes.Equal(s.get(enforced), []byte{0}) {
		t.Error("it can't be switched off")
	}
	if boot(true); !bytes.Equal(file.b, was) {
		t.Error("off and on again changes the variables")
	}
	// While it was off, the host's package has become one without it.
	i = built(t, kindX509)
	boot(false)
	if _, err := coldBoot(t, file, i, BootOptions{SecureBoot: true}); !errors.Is(err, ErrNoSecureBoot) {
		t.Errorf("it boots unchecked: %v", err)
	}
}

// Debian's own variables with keys, as a machine brings them along: they are read as the firmware has written them, and stay the guest's.
func TestKeysOfTheGuest(t *testing.T) {
	vars, err := os.ReadFile(strings.Replace(DefaultVars, ".fd", ".ms.fd", 1))
	if err != nil {
		t.Skip("needs ovmf")
	}
	if got := fingerprints(varsOf(t, vars).get(allowed)); !slices.Contains(got, "580a6f4cc4e4b669b9ebdc1b2b3e087b80d0678d") {
		t.Errorf("Debian's db has %s", got)
	}
	file := newFile()
	copy(file.b, vars)
	for _, on := range []bool{false, true} {
		if _, err := coldBoot(t, file, built(t, secureBootDriver), BootOptions{SecureBoot: on}); err != nil || !bytes.HasPrefix(file.b, vars) {
			t.Errorf("Secure Boot %v: they are changed: %v", on, err)
		}
	}
	smm, err := os.ReadFile(strings.Replace(DefaultCode, ".fd", ".secboot.fd", 1))
	if err := errors.Join(err, (&Image{Code: smm}).CheckSecureBoot()); err == nil || !strings.Contains(err.Error(), "system management mode") {
		t.Errorf("Debian's build for SMM: %v", err)
	}
}

func TestWhichCodeBoots(t *testing.T) {
	able, newer, without, smm := built(t, secureBootDriver), built(t, secureBootDriver, kindX509), built(t, kindX509), built(t, secureBootDriver, smmDriver)
	secure := BootOptions{SecureBoot: true}
	for name, c := range map[string]struct {
		own, host, want *Image
		start           BootOptions
		wantText        string
	}{
		"the host's":                  {able, newer, newer, secure, ""},
		"what the TPM has measured":   {able, newer, able, BootOptions{KeepCode: true}, ""},
		"nothing to keep":             {nil, newer, newer, BootOptions{KeepCode: true}, ""},
		"its own, which can":          {able, without, able, secure, ""},
		"built without":               {nil, without, nil, secure, "it was built without"},
		"for SMM":                     {nil, smm, nil, secure, "system management mode"},
		"no OVMF":                     {nil, image(1), nil, secure, "can't be read"},
		"neither":                     {without, nil, nil, secure, "Debian 12"},
		"keeps one that can't":        {without, able, nil, BootOptions{SecureBoot: true, KeepCode: true}, "--follow-firmware"},
		"needs none of that, without": {able, without, without, BootOptions{}, ""},
	} {
		own := make([]byte, CodeSize)
		if c.own != nil {
			own = c.own.Code
		}
		code, err := choose(c.host, own, false, c.start)
		if c.want != nil && (err != nil || !bytes.Equal(code, c.want.Code)) || c.want == nil && (!errors.Is(err, ErrNoSecureBoot) || !strings.Contains(err.Error(), c.wantText)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Variables that can't be read never boot without the Secure Boot that was asked for, unless the firmware has a spare copy.
func TestDamagedVariables(t *testing.T) {
	file, i := newFile(), built(t, secureBootDriver)
	copy(file.b, "damaged")
	if _, err := coldBoot(t, file, i, BootOptions{SecureBoot: true}); !errors.Is(err, errNoVariables) {
		t.Error(err)
	}
	copy(file.b[spareAt+0x28:], "_FVH")
	if _, err := coldBoot(t, file, i, BootOptions{SecureBoot: true}); err != nil {
		t.Error(err)
	}
}

// FuzzVariables has a guest write anything into its variables.
func FuzzVariables(f *testing.F) {
	empty := built(f).Vars
	seed := bytes.Clone(empty)
	if s, err := openVariables(seed); err != nil || s.set(enforced, attrBoot, []byte{0, 0}) != nil {
		f.Fatal(err)
	}
	f.Add(seed[storeAt+16:][:200])
	f.Add([]byte{100, 0, 0, 0})
	f.Fuzz(func(t *testing.T, log []byte) {
		vars := bytes.Clone(empty)
		copy(vars[storeAt+16:], log)
		s, err := openVariables(vars)
		if err != nil || s.set(enforced, attrBoot, []byte{1}) != nil {
			return
		}
		if !bytes.Equal(s.get(enforced), []byte{1}) {
			t.Error("what was set is not there")
		}
	})
}
