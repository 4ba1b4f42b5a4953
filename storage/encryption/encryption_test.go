package encryption

import (
	"bytes"
	"io"
	"strings"
	"testing"
)

func TestKeyFiles(t *testing.T) {
	text := NewKey()
	secret := strings.Split(text, "\n")[1]
	for file, keys := range map[string]int{
		text: 1, strings.ReplaceAll(text, "\n", "\r\n"): 1, " " + strings.ToLower(secret) + "\t": 1, text + text: 1, text + "\ufeff" + NewKey(): 2,
		"": 0, "# nothing": 0, secret[:len(secret)-1]: 0, text + secret + "Q": 0,
	} {
		k, err := Parse(file)
		if len(k.Public()) != keys || (err == nil) != (keys > 0) || err != nil && strings.Contains(err.Error(), secret[20:40]) {
			t.Errorf("%q: %d keys, %v", file, len(k.Public()), err)
		}
	}
}

func TestDamageIsNoMissingKey(t *testing.T) {
	keys, _ := Parse(NewKey())
	other, _ := Parse(NewKey())
	key, file := keys.Public()[0], new(bytes.Buffer)
	if err := key.Write(file, func(w io.Writer) error { _, err := io.WriteString(w, "patient"); return err }); err != nil {
		t.Fatal(err)
	}
	open := func(k Keys, b []byte) error { _, _, err := k.Open(bytes.NewReader(b), int64(len(b))); return err }
	for _, k := range []Keys{{}, other} {
		if err := open(k, file.Bytes()); Missing(err) != MissingKey(key.ID()) {
			t.Errorf("without its key: %v", err)
		}
	}
	if err := open(other.With(keys), file.Bytes()); err != nil {
		t.Error(err)
	}
	for at := range file.Len() {
		flipped := bytes.Clone(file.Bytes())
		flipped[at] ^= 1
		for _, b := range [][]byte{flipped, flipped[:at]} {
			if err := open(keys, b); err == nil || Missing(err) != "" {
				t.Errorf("damage at byte %d of %d: %v", at, len(b), err)
			}
		}
	}
}
