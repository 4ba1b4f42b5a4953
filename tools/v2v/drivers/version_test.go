package drivers

import (
	"strings"
	"testing"
)

func TestViostorVersions(t *testing.T) {
	wide := func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" }
	inf := func(version string) string {
		return "[Version]\r\n; DriverVer = 01/01/2008,0.0.0.1\r\nDriverVer = 09/01/2025," + version + " ; stamped\r\n"
	}
	const sys285 = "MZ\xbd\x04\xef\xfe\x00\x00\x01\x00\x65\x00\x64\x00\x54\x6f\x68\x00"
	for _, c := range []struct{ inf, sys, refused string }{
		{inf: inf("100.100.104.27100")},
		{inf: inf("100.101.104.28500"), refused: "0.1.285"},
		{inf: wide(inf(" 100.101.104.29200")), refused: "0.1.292"},
		{inf: inf("100.101.104.29400"), refused: "0.1.294"},
		{inf: inf("100.102.104.29500")},
		{inf: inf("1.2.3.2850000")},
		{sys: sys285, refused: "0.1.285"},
		{sys: sys285[:12]},
		{},
	} {
		err := checkViostor(map[string][]byte{"viostor.inf": []byte(c.inf), "viostor.sys": []byte(c.sys)})
		if (err != nil) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), "virtio-win "+c.refused+",") {
			t.Errorf("%q: %v", c, err)
		}
	}
}
