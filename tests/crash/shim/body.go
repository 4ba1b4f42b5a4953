package shim

import (
	"maps"
	"slices"
)

// page is in what blocks a file has holes, in bytes.
const page = 4096

// body is a file's content: zeros where there is no page. It may have pages beyond size, which are seen when the file grows.
type body struct {
	size  int64
	pages map[int64]*[page]byte
}

// each calls fn for each page, or part of one, of a range; p is nil for a hole that it need not make.
func (b *body) each(off, n int64, allocate bool, fn func(p []byte, at int64)) {
	for at := off; at < off+n; {
		i, in := at/page, at%page
		k := min(page-in, off+n-at)
		p := b.pages[i]
		if p == nil && allocate {
			if b.pages == nil {
				b.pages = map[int64]*[page]byte{}
			}
			p = new([page]byte)
			b.pages[i] = p
		}
		if p != nil {
			fn(p[in:in+k], at-off)
		} else {
			fn(nil, at-off)
		}
		at += k
	}
}

func (b *body) write(p []byte, off int64) {
	b.each(off, int64(len(p)), true, func(to []byte, at int64) { copy(to, p[at:]) })
}

func (b *body) read(p []byte, off int64) {
	clear(p)
	b.each(off, int64(len(p)), false, func(from []byte, at int64) { copy(p[at:], from) })
}

func (b *body) zero(off, n int64) {
	b.each(off, n, false, func(p []byte, _ int64) { clear(p) })
}

// truncate cuts the file off, or makes it longer.
func (b *body) truncate(size int64) {
	for i, p := range b.pages {
		switch at := i * page; {
		case at >= size:
			delete(b.pages, i)
		case at+page > size:
			clear(p[size-at:])
		}
	}
	b.size = size
}

// empty reports whether a page holds only zeros.
func (b *body) empty(i int64) bool { p := b.pages[i]; return p == nil || *p == [page]byte{} }

// data are the numbers of the pages that hold something, ascending.
func (b *body) data() (all []int64) {
	for _, i := range slices.Sorted(maps.Keys(b.pages)) {
		if i*page < b.size && !b.empty(i) {
			all = append(all, i)
		}
	}
	return all
}

// bytes is the whole content.
func (b *body) bytes() []byte {
	p := make([]byte, b.size)
	for _, i := range b.data() {
		copy(p[i*page:], b.pages[i][:])
	}
	return p
}
