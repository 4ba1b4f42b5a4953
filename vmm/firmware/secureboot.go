package firmware

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"

	"github.com/pollux-ha/pollux/internal/ovmf"
)

// certificates are Microsoft's, from its repository secureboot_objects (PreSignedObjects, commit 06fe58a3), under the
// licence in their directory. A file's name begins with the variable that it belongs in.
//
//go:embed microsoft/*.der
var certificates embed.FS

// The variables of Secure Boot (UEFI 2.10, chapter 32), and OVMF's switch for it.
var (
	globalVendor = parseGUID("8be4df61-93ca-11d2-aa0d-00e098032b8c")
	imageVendor  = parseGUID("d719b2cb-3d3a-4596-a3bc-dad00e67656f")

	platformKey  = variable{globalVendor, "PK"}
	exchangeKeys = variable{globalVendor, "KEK"}
	allowed      = variable{imageVendor, "db"}
	revoked      = variable{imageVendor, "dbx"}
	enforced     = variable{parseGUID("f0a30bc7-af08-4556-99c4-001009c93a44"), "SecureBootEnable"}
)

// Kinds and owners of the entries in those variables.
var (
	kindX509   = parseGUID("a5c059a1-94e4-4aa7-87b5-ab155c2bf072")
	kindSHA256 = parseGUID("c1c41626-504c-4092-aca9-41f936934328")

	ownerMicrosoft = parseGUID("77fa9abd-0359-4d32-bd60-28f4e78f784b")
	// ownerPollux distinguishes the platform key that was enrolled here from one that a guest has enrolled itself.
	ownerPollux = parseGUID("6b0f3c52-9d1e-4c7a-8a43-52e7d1b0a9c6")
)

// signatureList builds a list with one entry (UEFI 2.10, 32.4.1).
func signatureList(kind, owner guid, data []byte) []byte {
	const header = 28
	entry := uint32(len(owner) + len(data))
	b := slices.Clone(kind[:])
	for _, n := range []uint32{header + entry, 0, entry} {
		b = binary.LittleEndian.AppendUint32(b, n)
	}
	return slices.Concat(b, owner[:], data)
}

// certificateLists returns the certificates whose file names have a prefix.
func certificateLists(prefix string, owner guid) (lists []byte) {
	names, _ := fs.Glob(certificates, "microsoft/"+prefix+"-*") // embedded, so this cannot fail
	for _, name := range names {
		der, _ := certificates.ReadFile(name)
		lists = append(lists, signatureList(kindX509, owner, der)...)
	}
	return lists
}

// setSecureBoot enables or disables Secure Boot in the variables. Existing keys stay, with all that the guest has added
// and revoked.
func (f *Flash) setSecureBoot(on bool) error {
	vars := slices.Clone(f.array[:VarsSize])
	s, err := openVariables(vars)
	if err != nil {
		if !on || isVolume(vars[spareAt:]) { // power failed while the firmware rewrote them; it recovers from its spare copy
			return nil
		}
		return err
	}
	own := certificateLists("pk", ownerPollux)
	switch has := s.get(platformKey); {
	case !on && bytes.Equal(has, own):
		err = s.set(enforced, attrBoot, []byte{0})
	case on && has != nil:
		err = s.set(enforced, attrBoot, []byte{1})
	case on:
		err = errors.Join(s.set(exchangeKeys, attrSigned, certificateLists("kek", ownerMicrosoft)), s.set(allowed, attrSigned, certificateLists("db", ownerMicrosoft)))
		if err == nil && s.get(revoked) == nil { // Windows expects the list to exist. The hash of an empty file revokes nothing
			nothing := sha256.Sum256(nil)
			err = s.set(revoked, attrSigned, signatureList(kindSHA256, ownerPollux, nothing[:]))
		}
		if err == nil {
			f.replace(0, vars)
			f.sync() // before the platform key, which marks the enrollment as complete
			err = errors.Join(s.set(enforced, attrBoot, []byte{1}), s.set(platformKey, attrSigned, own))
		}
	}
	if err == nil {
		f.replace(0, vars)
	}
	return err
}

// ErrNoSecureBoot means that a firmware would boot anything regardless of its variables, or would not run here at all.
var ErrNoSecureBoot = ovmf.ErrNoSecureBoot

// bootedSecurely reports whether the last cold boot had Secure Boot, and so has checked the code for it.
func (f *Flash) bootedSecurely() bool {
	s, err := openVariables(f.array[:VarsSize])
	return err == nil && bytes.Equal(s.get(platformKey), certificateLists("pk", ownerPollux)) && bytes.Equal(s.get(enforced), []byte{1})
}

// CheckSecureBoot returns an error if the code is unsuitable for a guest with Secure Boot. Builds differ in that, and
// their file names do not show it. It takes about a second, and caches success.
func (i *Image) CheckSecureBoot() error {
	if i.secure {
		return nil
	}
	err := ovmf.CheckSecureBoot(i.Code)
	i.secure = err == nil
	return err
}
