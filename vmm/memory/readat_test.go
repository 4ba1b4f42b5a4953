package memory

import (
	"bytes"
	"testing"
)

func TestReadAtSeesHealedPagesAndFillsNoHoles(t *testing.T) {
	r, err := New(MinSize)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	want := make([]byte, MinSize)
	r.Page(1)[0], want[PageSize], want[2*PageSize] = 1, 1, 2
	if err := r.Replace(2, want[2*PageSize:3*PageSize]); err != nil {
		t.Fatal(err)
	}
	got := bytes.Repeat([]byte{9}, MinSize)
	if _, err := r.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("not what the memory holds (%v)", err)
	}
	if start, _, err := r.Resident(3, r.Pages()); err != nil || start != r.Pages() {
		t.Errorf("the host keeps page %d now (%v)", start, err)
	}
	if _, err := r.ReadAt(got, PageSize); err == nil {
		t.Error("a read beyond the end")
	}
}
