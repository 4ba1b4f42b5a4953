package boot

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Intel's compiler finds in the TPM's tables what drivers expect.
func TestTablesOfTheTPM(t *testing.T) {
	iasl, err := exec.LookPath("iasl")
	if err != nil {
		t.Skip("needs iasl: apt-get install acpica-tools")
	}
	with, without := ACPITables(ACPIConfig{CPUs: 1, TPM: true}), ACPITables(ACPIConfig{CPUs: 1})
	for _, c := range []struct {
		table     []byte
		wantTexts []string
	}{
		{tpm2(), []string{"Control Address : 00000000FED40040", "Start Method : 00000007"}},
		{tpmDevice(), []string{`Name (_HID, "MSFT0101"`, "0xFED40000,", "0x00001000,"}},
	} {
		if !strings.Contains(string(with.Tables), string(c.table)) || strings.Contains(string(without.Tables), string(c.table[:4])) {
			t.Errorf("the table %s is not in the machines with a TPM, and only there", c.table[:4])
		}
		file := filepath.Join(t.TempDir(), "table")
		if err := os.WriteFile(file+".dat", c.table, 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.CommandContext(t.Context(), iasl, "-d", file+".dat").CombinedOutput()
		text, _ := os.ReadFile(file + ".dsl")
		for _, want := range c.wantTexts {
			if err != nil || !strings.Contains(string(text), want) || strings.Contains(string(text), "****") {
				t.Errorf("no %q, or a complaint: %v\n%s\n%s", want, err, out, text)
			}
		}
	}
}
