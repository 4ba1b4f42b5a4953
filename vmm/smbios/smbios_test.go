package smbios

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"testing"
)

// table is a structure as a guest reads it.
type table struct {
	kind    byte
	b       []byte
	strings []string
}

// text is the string whose number stands at an offset.
func (s table) text(at int) string {
	if n := s.b[at]; n > 0 {
		return s.strings[n-1]
	}
	return ""
}

// walk follows the entry point and the structures as an operating system does.
func walk(t testing.TB, entry, b []byte) map[byte][]table {
	t.Helper()
	le := binary.LittleEndian
	if len(entry) != EntryBytes || string(entry[:4]) != "_SM_" || string(entry[16:21]) != "_DMI_" || checksum(entry) != 0 || checksum(entry[16:]) != 0 {
		t.Fatalf("entry point % x", entry)
	}
	if int(le.Uint16(entry[22:])) != len(b) {
		t.Fatalf("%d bytes of tables, %d declared", len(b), le.Uint16(entry[22:]))
	}
	all, handles, largest, count := map[byte][]table{}, map[uint16]bool{}, 0, 0
	for len(b) > 0 {
		s := table{kind: b[0], b: b[:b[1]]}
		end := bytes.Index(b[len(s.b):], []byte{0, 0}) + len(s.b) + 2
		for text := range bytes.SplitSeq(b[len(s.b):end-2], []byte{0}) {
			if len(text) > 0 {
				s.strings = append(s.strings, string(text))
			}
		}
		if h := le.Uint16(b[2:]); handles[h] {
			t.Errorf("two structures have the handle %#x", h)
		} else {
			handles[h] = true
		}
		all[s.kind] = append(all[s.kind], s)
		largest, count, b = max(largest, end), count+1, b[end:]
	}
	if int(le.Uint16(entry[8:])) != largest || int(le.Uint16(entry[28:])) != count || len(all[typeEnd]) != 1 {
		t.Errorf("%d structures of at most %d bytes, declared: % x", count, largest, entry)
	}
	return all
}

func TestTables(t *testing.T) {
	m := Machine{
		Identity: Identity{UUID: "00112233-4455-6677-8899-aabbccddeeff", Manufacturer: "Dell Inc.", Product: "PowerEdge", Serial: "ABC123", SKU: "S", BIOSVendor: "V", BoardSerial: "B", ChassisAsset: "A"},
		CPUs:     4, Memory: []Range{{0, 2 << 30}, {4 << 30, 62 << 30}},
	}
	entry, b := m.Tables(0xf001f)
	if at := binary.LittleEndian.Uint32(entry[24:]); at != 0xf001f {
		t.Errorf("the tables are at %#x", at)
	}
	all := walk(t, entry, b)
	for kind, length := range map[byte]int{0: 0x18, 1: 0x1b, 2: 15, 3: 0x16, 4: 0x2a, 16: 0x17, 17: 0x28, 19: 0x1f, 32: 11, 127: 4} {
		if len(all[kind]) == 0 || len(all[kind][0].b) != length {
			t.Errorf("structure %d: %v, want a length of %d", kind, all[kind], length)
		}
	}
	system := all[typeSystem][0]
	wire := []byte{0x33, 0x22, 0x11, 0, 0x55, 0x44, 0x77, 0x66, 0x88, 0x99, 0xaa, 0xbb, 0xcc, 0xdd, 0xee, 0xff} // the example of the specification, 7.2.1
	if !bytes.Equal(system.b[8:24], wire) {
		t.Errorf("UUID % x, want % x", system.b[8:24], wire)
	}
	for _, c := range []struct {
		kind byte
		at   int
		want string
	}{
		{0, 4, "V"}, {0, 5, "1"}, {1, 4, "Dell Inc."}, {1, 5, "PowerEdge"}, {1, 7, "ABC123"}, {1, 25, "S"}, {2, 4, "Dell Inc."}, {2, 5, "PowerEdge"}, {2, 7, "B"}, {3, 4, "Dell Inc."}, {3, 8, "A"},
	} {
		if got := all[c.kind][0].text(c.at); got != c.want {
			t.Errorf("structure %d, %#x: %q, want %q", c.kind, c.at, got, c.want)
		}
	}
	if cpu := all[typeProcessor][0].b; cpu[0x23] != 4 || cpu[0x25] != 4 {
		t.Errorf("processor % x", cpu)
	}
	if dimm := all[typeMemory][0].b; binary.LittleEndian.Uint16(dimm[12:]) != 0x7fff || binary.LittleEndian.Uint32(dimm[28:]) != 64<<10 {
		t.Errorf("memory % x", dimm)
	}
	if len(all[typeMapped]) != 2 || binary.LittleEndian.Uint32(all[typeMapped][1].b[8:]) != 66<<20-1 {
		t.Errorf("mapped memory %v", all[typeMapped])
	}
	if file := os.Getenv("SMBIOS_DUMP"); file != "" { // for dmidecode --from-dump
		binary.LittleEndian.PutUint32(entry[24:], 32)
		entry[21], entry[4] = 0, 0
		entry[21] = checksum(entry[16:])
		entry[4] = checksum(entry)
		if err := os.WriteFile(file, append(append(entry, 0), b...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// A machine's default identity must never change: a guest may have recorded it.
func TestDefaultIdentity(t *testing.T) {
	const id = "00112233-4455-6677-8899-aabbccddeeff"
	entry, b := Machine{Identity: Identity{UUID: id}, CPUs: 1, Memory: []Range{{0, 64 << 20}}, UEFI: true}.Tables(0)
	all := walk(t, entry, b)
	if got := strings.Join(all[typeSystem][0].strings, "|"); got != "Pollux|Virtual Machine|1|"+id+"|Virtual Machine" {
		t.Errorf("system: %s", got)
	}
	if got := strings.Join(all[typeBIOS][0].strings, "|"); got != "Pollux|1|12/01/2026" {
		t.Errorf("BIOS: %s", got)
	}
	if got := Derive("a guest").String(); got != "d37a0156-3b5f-5f3b-9ebe-7776a3878869" {
		t.Errorf("derived: %s", got)
	}
}

func TestUUID(t *testing.T) {
	u, err := ParseUUID("00112233-4455-6677-8899-AABBCCDDEEFF")
	if err != nil || u.String() != "00112233-4455-6677-8899-aabbccddeeff" || u.Swapped().String() != "33221100-5544-7766-8899-aabbccddeeff" || u.Swapped().Swapped() != u {
		t.Errorf("%v, %v", u, err)
	}
	for _, bad := range []string{"", "00112233445566778899aabbccddeeff", "00112233-4455-6677-8899-aabbccddeef", "00112233-4455-6677-8899-aabbccddeefg", "0011223-34455-6677-8899-aabbccddeeff"} {
		if _, err := ParseUUID(bad); err == nil {
			t.Errorf("%q is taken", bad)
		}
	}
}
