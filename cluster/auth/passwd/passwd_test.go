package passwd

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
)

var cheap = Cost{Passes: 1, MemoryKiB: 64}

func TestPassword(t *testing.T) {
	_, u := auth.NewToken(strings.Repeat("00", 32), "jane", auth.Operator, 1)
	l := New(u, "Käse und Brot", cheap, time.Unix(1, 0))
	for password, good := range map[string]bool{"Käse und Brot": true, "Ka\u0308se und Brot": true, "Käse und Brot ": false, "käse und brot": false, "": false} {
		s, ok := l.Prove("jane", password)
		if ok != good {
			t.Errorf("%q: %v", password, ok)
		}
		signed := s.Sign("p", []byte("b"))
		if auth.VerifySignature(l.Key, "p", signed.Body, signed.Signature) != good || auth.VerifySignature(l.Key, "q", signed.Body, signed.Signature) {
			t.Errorf("%q signs: %v", password, !good)
		}
	}
	if again := New(u, "Käse und Brot", cheap, time.Unix(1, 0)); string(again.Key) == string(l.Key) {
		t.Error("who has the same password is seen")
	}
}

func TestPasswordsThatAreTaken(t *testing.T) {
	for password, good := range map[string]bool{
		"correct horse": true, "zehn zeich": true, "short": false, "": false, "janejanejane": false, "JANEJANEJANE": false, "aaaaaaaaaaaa": false,
		"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff": false, strings.Repeat("ab", 512): true, strings.Repeat("ab", 513): false, "日本語日本語日本語日": true,
	} {
		if err := CheckPassword("jane", password); (err == nil) != good {
			t.Errorf("%q: %v", password, err)
		}
	}
}

// The examples of RFC 6238, appendix B, in six digits.
func TestCodes(t *testing.T) {
	secret := []byte("12345678901234567890")
	for at, code := range map[int64]string{59: "287082", 1111111109: "081804", 1111111111: "050471", 1234567890: "005924", 2000000000: "279037", 20000000000: "353130"} {
		if step, ok := CheckCode(secret, code[:3]+" "+code[3:], 0, time.Unix(at, 0)); !ok || step != at/30 {
			t.Errorf("%d: %v %v", at, step, ok)
		}
		for skew, good := range map[int64]bool{-61: false, -30: true, 30: true, 61: false} {
			if _, ok := CheckCode(secret, code, 0, time.Unix(at+skew, 0)); ok != good && at+skew > 0 {
				t.Errorf("%d, %d seconds off: %v", at, skew, ok)
			}
		}
		if _, ok := CheckCode(secret, code, at/30, time.Unix(at, 0)); ok {
			t.Errorf("%d: used twice", at)
		}
	}
}

func TestURI(t *testing.T) {
	if got := URI("north", "jane", []byte("12345678901234567890")); got != "otpauth://totp/Pollux%20north:jane?secret=GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ&issuer=Pollux%20north" {
		t.Error(got)
	}
}

// Version 0.3.0 stored such passwords from files. Scripts that send them keep working, but new ones are rejected.
func TestPasswordsThatCannotBeTyped(t *testing.T) {
	for _, password := range []string{"\ufeffgreen meadow", "g\x00r\x00e\x00e\x00n\x00"} {
		_, works := New(auth.User{}, password, Cost{1, 8}, time.Time{}).Prove("jane", password)
		if err := CheckPassword("jane", password); err == nil || !works {
			t.Errorf("%q: as a new password: %v; works: %t", password, err, works)
		}
	}
}
