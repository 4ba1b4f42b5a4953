// Package tpmtest builds and runs the TPM 2.0 commands that tests need: those that BitLocker and similar software use
// to seal a key (TPM 2.0 Library, part 3).
package tpmtest

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
)

// TPM sends a command and returns its response.
type TPM func(command []byte) ([]byte, error)

// CodeError is a response code other than success.
type CodeError uint32

func (c CodeError) Error() string { return fmt.Sprintf("the TPM answers %#x", uint32(c)) }

// Response codes.
const (
	NotStarted   CodeError = 0x100
	Failure      CodeError = 0x101
	NoSuchHandle CodeError = 0x18b
	PolicyFails  CodeError = 0x99d
	retry        CodeError = 0x922
)

const (
	ownerHandle, nullHandle, passwordSession = 0x4000_0001, 0x4000_0007, 0x4000_0009
	algSHA256, algNull                       = 0x0b, 0x10
	// persistentHandle is where the sealed secret is stored.
	persistentHandle = 0x8100_0001
)

var be = binary.BigEndian

func u16(n int) []byte    { return be.AppendUint16(nil, uint16(n)) }
func u32(n uint32) []byte { return be.AppendUint32(nil, n) }

// sized concatenates parts and prefixes their length, as in a TPM2B structure.
func sized(parts ...[]byte) []byte {
	b := slices.Concat(parts...)
	return append(u16(len(b)), b...)
}

func unsized(b []byte) []byte { return b[2:][:be.Uint16(b)] }

func selection(pcrs ...int) []byte {
	mask := make([]byte, 3)
	for _, n := range pcrs {
		mask[n/8] |= 1 << (n % 8)
	}
	return slices.Concat(u32(1), u16(algSHA256), []byte{3}, mask)
}

// Command encodes a command. session authorizes it, or is 0 if it needs no authorization.
func Command(code uint32, handles []byte, session uint32, parameters ...[]byte) []byte {
	tag, body := 0x8001, slices.Clone(handles)
	if session != 0 {
		nonce := make([]byte, 16)
		if session == passwordSession {
			nonce = nil
		}
		auth := slices.Concat(u32(session), sized(nonce), []byte{0}, sized())
		tag, body = 0x8002, slices.Concat(body, u32(uint32(len(auth))), auth)
	}
	body = append(body, slices.Concat(parameters...)...)
	return slices.Concat(u16(tag), u32(uint32(10+len(body))), u32(code), body)
}

// Run executes a command and returns its response without the header.
func (t TPM) Run(command []byte) ([]byte, error) {
	for {
		r, err := t(command)
		if err != nil {
			return nil, err
		}
		switch code := CodeError(be.Uint32(r[6:])); code {
		case 0:
			return r[10:], nil
		case retry:
		default:
			return nil, code
		}
	}
}

// Startup returns the command that must be sent first after power-on.
func Startup() []byte { return Command(0x144, nil, 0, u16(0)) }

// Extend returns the command that extends a PCR with the digest of text.
func Extend(pcr int, text string) []byte {
	digest := sha256.Sum256([]byte(text))
	return Command(0x182, u32(uint32(pcr)), passwordSession, u32(1), u16(algSHA256), digest[:])
}

// Extended returns the value of a PCR after Extend with text.
func Extended(value [32]byte, text string) [32]byte {
	digest := sha256.Sum256([]byte(text))
	return sha256.Sum256(append(value[:], digest[:]...))
}

// PCR reads PCR n.
func (t TPM) PCR(n int) (value [32]byte, err error) {
	r, err := t.Run(Command(0x17e, nil, 0, selection(n)))
	if err != nil {
		return value, err
	}
	return [32]byte(r[len(r)-32:]), nil
}

// Session starts a policy session that is bound to the current values of the PCRs.
func (t TPM) Session(pcrs ...int) (uint32, error) {
	const policy = 1
	r, err := t.Run(Command(0x176, slices.Concat(u32(nullHandle), u32(nullHandle)), 0, sized(make([]byte, 16)), sized(), []byte{policy}, u16(algNull), u16(algSHA256)))
	if err != nil {
		return 0, err
	}
	_, err = t.Run(Command(0x17f, r[:4], 0, sized(), selection(pcrs...)))
	return be.Uint32(r), err
}

func (t TPM) flush(handle uint32) error {
	_, err := t.Run(Command(0x165, u32(handle), 0))
	return err
}

// Seal stores a secret in the TPM, sealed to the current values of the PCRs. Without PCRs it is protected by the empty
// password.
func (t TPM) Seal(secret []byte, pcrs ...int) error {
	const keyedHash, fixed, withPassword = 8, 0x12, 0x40
	attributes, policy := uint32(fixed|withPassword), []byte(nil)
	if len(pcrs) > 0 {
		session, err := t.Session(pcrs...)
		if err != nil {
			return err
		}
		r, err := t.Run(Command(0x189, u32(session), 0))
		if err != nil {
			return err
		}
		if err := t.flush(session); err != nil {
			return err
		}
		attributes, policy = fixed, unsized(r)
	}
	public := sized(u16(keyedHash), u16(algSHA256), u32(attributes), sized(policy), u16(algNull), sized())
	r, err := t.Run(Command(0x131, u32(ownerHandle), passwordSession, sized(sized(), sized(secret)), public, sized(), u32(0)))
	if err != nil {
		return err
	}
	if _, err := t.Run(Command(0x120, slices.Concat(u32(ownerHandle), r[:4]), passwordSession, u32(persistentHandle))); err != nil {
		return err
	}
	return t.flush(be.Uint32(r))
}

// Unseal returns the secret stored by Seal.
func (t TPM) Unseal(pcrs ...int) ([]byte, error) {
	if len(pcrs) == 0 {
		return t.UnsealIn(passwordSession)
	}
	session, err := t.Session(pcrs...)
	if err != nil {
		return nil, err
	}
	return t.UnsealIn(session)
}

// UnsealIn is like Unseal, but uses the given session and ends it.
func (t TPM) UnsealIn(session uint32) ([]byte, error) {
	r, err := t.Run(Command(0x15e, u32(persistentHandle), session))
	if err != nil {
		_ = t.flush(session) // fails for the password pseudo-session
		return nil, err
	}
	return unsized(r[4:]), nil
}
