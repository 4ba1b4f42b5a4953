package initialsync

import "testing"

func TestPageSet(t *testing.T) {
	var s pageSet
	s.fill(130)
	for _, p := range []int{0, 5, 64, 129, 129} {
		s.remove(p)
	}
	if s.left != 126 || s.next(0) != 1 || s.next(64) != 65 || s.next(129) != -1 || s.next(200) != -1 {
		t.Errorf("left %d, next %d %d %d", s.left, s.next(0), s.next(64), s.next(129))
	}
	n := 0
	for p := s.next(0); p >= 0; p = s.next(p + 1) {
		n++
	}
	if n != 126 {
		t.Errorf("%d pages found", n)
	}
}
