package edac

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// write makes files of a sysfs.
func write(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(root, Path, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRead(t *testing.T) {
	sys := t.TempDir()
	if all, err := Read(sys); err != nil || len(all) > 0 {
		t.Errorf("without a driver: %v %v", all, err)
	}
	write(t, sys, map[string]string{
		"mc0/ce_count": "12", "mc0/ue_count": "1", "mc0/ce_noinfo_count": "2", "mc0/mc_name": "Skylake Socket#0 IMC#0",
		"mc0/dimm0/dimm_ce_count": "10", "mc0/dimm0/dimm_ue_count": "1", "mc0/dimm0/dimm_label": "DIMM_A1",
		"mc0/dimm3/dimm_ce_count": "0", "mc0/dimm3/dimm_ue_count": "0", "mc0/dimm3/dimm_label": "",
		"mc1/ce_count": "5", "mc1/ue_count": "0", "mc1/rank2/dimm_ce_count": "5", "mc1/rank2/dimm_label": strings.Repeat("é", 100),
	})
	was, err := Read(sys)
	long := strings.Repeat("é", 32) + " (mc1/rank2)"
	want := []Errors{{"DIMM_A1 (mc0/dimm0)", 10, 1}, {"mc0/dimm3", 0, 0}, {"mc0", 2, 0}, {long, 5, 0}, {"mc1", 0, 0}}
	if err != nil || !slices.Equal(was, want) {
		t.Fatalf("%+v %v, expected %+v", was, err, want)
	}
	if fresh := Since(was, was); len(fresh) > 0 {
		t.Errorf("nothing has happened: %v", fresh)
	}
	write(t, sys, map[string]string{
		"mc0/ce_count": "15", "mc0/dimm0/dimm_ce_count": "13",
		"mc1/ce_count": "2", "mc1/rank2/dimm_ce_count": "2", // they have been reset
		"mc2/ce_count": "99", "mc2/ue_count": "9", // a driver was loaded
	})
	is, err := Read(sys)
	if want := []Errors{{"DIMM_A1 (mc0/dimm0)", 3, 0}, {long, 2, 0}}; err != nil || !slices.Equal(Since(was, is), want) {
		t.Errorf("%+v %v, expected %+v", Since(was, is), err, want)
	}
	write(t, sys, map[string]string{"mc1/ce_count": "many"})
	if all, err := Read(sys); err == nil || !strings.Contains(err.Error(), "mc1/ce_count is not a counter") || len(all) < 4 {
		t.Errorf("%v %v", all, err)
	}
}
