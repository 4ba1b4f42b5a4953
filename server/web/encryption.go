package web

import (
	"cmp"
	"encoding/base64"
	"html/template"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/storage/encryption"
)

func viewEncryption(v *pageRequest) (*view, error) {
	e, err := cachedGet[console.Encryption](v, "/encryption")
	if err != nil {
		return nil, err
	}
	o := &view{Heading: "Encryption is off", Lead: "Encryption applies to new backups, site copies and memory files.", Body: e}
	if e.Enabled {
		o.Heading = "Encryption is on"
	}
	for _, k := range e.Keys {
		if len(k.MissingOn) > 0 {
			o.Heading, o.Tone = "A host lacks an encryption key", toneCritical
		}
	}
	return o, nil
}

// submitKey handles a form with a recovery key.
func submitKey(op api.Operation[console.EncryptionKeyRequest]) func(*pageRequest, url.Values) (string, *view, error) {
	return func(v *pageRequest, q url.Values) (string, *view, error) {
		return "/encryption", nil, v.run(op.Request("", console.EncryptionKeyRequest{Key: q.Get("secret"), Saved: q.Get("saved") != ""}), new(console.Encryption))
	}
}

var savedInput = input{Name: "saved", Kind: "check", Label: "A copy of this key is saved outside the cluster"}

func keyForm(title string, more ...input) *inlineForm {
	return &inlineForm{title, "/encryption", append([]input{{Name: "secret", Field: "key", Label: "Recovery key", Kind: "masked", Must: true}}, more...)}
}

// viewNewKey shows a new recovery key. The cluster stores it only when the form is submitted.
func viewNewKey(v *pageRequest) (*view, error) {
	e, err := cachedGet[console.Encryption](v, "/encryption")
	if err = cmp.Or(v.require(api.EnableEncryption), err); err != nil {
		return nil, err
	}
	text := encryption.NewKey()
	keys, err := encryption.Parse(text)
	if err != nil {
		return nil, err
	}
	key := keys.Public()[0]
	_, secret, _ := strings.Cut(strings.TrimSpace(text), "\n") // without the comment
	body := struct {
		Enabled    bool
		ID, Secret string
		File       template.URL
	}{e.Enabled, key.ID(), secret, template.URL("data:text/plain;base64," + base64.StdEncoding.EncodeToString([]byte(text)))}
	return &view{Heading: "New recovery key", Lead: "Save it outside the cluster. It is shown only once, and without it encrypted backups are lost with the hosts.", Tone: toneWarning, Body: body}, nil
}
