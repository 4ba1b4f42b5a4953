package lincheck

import "testing"

func TestSlowestRequest(t *testing.T) {
	r := NewRecorder()
	for _, o := range []Operation{{Call: 0, Return: 900}, {Call: 990, Return: 1100}, {Call: 1010, Return: 1210}, {Call: 1300, Return: 2000}} {
		r.Add(o)
	}
	if got := r.SlowestRequest(1000, 1100); got != 200 {
		t.Errorf("got %d, want the request that outlasts the first reply", got)
	}
}
