package vmm

import (
	"slices"
	"sync/atomic"
)

// deviceList holds the devices of one kind, indexed by number. It is modified under the device lock, and may be read
// without it.
type deviceList[T comparable] struct{ list atomic.Pointer[[]T] }

func (r *deviceList[T]) all() []T {
	if list := r.list.Load(); list != nil {
		return *list
	}
	return nil
}

// at returns device n, if it exists.
func (r *deviceList[T]) at(n int) (device T, ok bool) {
	if all := r.all(); n >= 0 && n < len(all) {
		return all[n], true
	}
	return device, false
}

func (r *deviceList[T]) add(device T) {
	list := append(slices.Clip(r.all()), device)
	r.list.Store(&list)
}

// dropLast removes device if it is the last one, and reports whether it was.
func (r *deviceList[T]) dropLast(device T) bool {
	list := r.all()
	if len(list) == 0 || list[len(list)-1] != device {
		return false
	}
	list = list[:len(list)-1]
	r.list.Store(&list)
	return true
}
