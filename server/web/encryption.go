package web

import (
	"net/url"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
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
