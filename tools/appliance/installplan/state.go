package installplan

import (
	"errors"
	"fmt"
	"strings"
)

const (
	// Volume is the device-mapper name of an encrypted state_dir. pollux-unlock (packaging/appliance/system) uses it too.
	Volume = "pollux"
	mapped = "/dev/mapper/" + Volume
	// With headless, a TPM failure does not leave the boot at a prompt: the server comes up for SSH, without Pollux.
	unlockOptions = "tpm2-device=auto,headless=true,discard"
)

// Encrypted reports whether state_dir goes on a LUKS volume.
func (a Answers) Encrypted() bool { return a[Encryption] == "tpm" }

func checkEncryption(text string, _ Answers, m Machine) error {
	switch {
	case text != "tpm" && text != "none":
		return invalid(text, "choice: use tpm or none")
	case text == "tpm" && !m.TPM:
		return errors.New("no TPM 2.0 found: enable it in the firmware setup, or choose none")
	}
	return nil
}

// checkRecoveryKey checks the key of an answer file. Errors never repeat it.
func checkRecoveryKey(a Answers) error {
	const minLen, maxLen = 32, 256
	key := a[RecoveryKey]
	switch {
	case !a.Encrypted() && key != "":
		return errors.New(`has no effect without encryption = "tpm"`)
	case a.Encrypted() && (len(key) < minLen || len(key) > maxLen || strings.ContainsFunc(key, func(r rune) bool { return r <= ' ' || r > '~' })):
		return fmt.Errorf("encryption requires %d to %d characters from a US keyboard, without spaces: generate them with `openssl rand -hex 20` and save a copy", minLen, maxLen)
	}
	return nil
}

// formatState creates the file system of state_dir on a partition.
func formatState(a Answers, id Identity, partition string) []Step {
	mkfs := func(device string) Step {
		return Step{Command: []string{"mkfs.xfs", "-q", "-f", "-L", "pollux", "-m", "reflink=1,uuid=" + id.State, device}}
	}
	if !a.Encrypted() {
		return []Step{mkfs(partition)}
	}
	return []Step{
		{Input: a[RecoveryKey], Command: []string{"cryptsetup", "luksFormat", "--batch-mode", "--type=luks2", "--uuid=" + id.LUKS, "--key-file=-", partition}},
		// No PCRs: an automatic update of the boot loader changes them on all hosts, which would all stay locked after
		// the next power failure.
		{Input: a[RecoveryKey], Command: []string{"systemd-cryptenroll", "--unlock-key-file=/dev/stdin", "--tpm2-device=auto", "--tpm2-pcrs=", partition}},
		// Unlock as each boot will, so that a faulty TPM fails the installation.
		{Command: []string{"systemd-cryptsetup", "attach", Volume, partition, "none", unlockOptions}},
		mkfs(mapped),
		{Command: Settle},
		{Command: []string{"cryptsetup", "close", Volume}},
	}
}

// stateMount returns the fstab line for state_dir. pollux.service requires the mount even with nofail.
func stateMount(a Answers, id Identity) string {
	if a.Encrypted() {
		return mapped + " " + stateDir + " xfs noatime,nofail 0 0\n"
	}
	return "UUID=" + id.State + " " + stateDir + " xfs noatime 0 0\n"
}
