package memfault

import (
	"testing"

	"golang.org/x/sys/unix"
)

// withoutAddress is the panic that the Go runtime makes of a SIGBUS whose address is 0.
type withoutAddress struct{}

func (withoutAddress) Addr() uintptr { return 0 }

func TestOnlyAFaultOnAKnownPageIsRecovered(t *testing.T) {
	const page = 4096
	mem, err := unix.Mmap(-1, 0, 2*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err == nil {
		defer unix.Munmap(mem)
		err = unix.Mprotect(mem[page:], unix.PROT_NONE)
	}
	if err != nil {
		t.Fatal(err)
	}
	if at := Catch(func() { mem[0] = 1 }); at != None || at.In(mem) {
		t.Errorf("a good access faulted at %#x", at)
	}
	at := Catch(func() { mem[page+5] = 1 })
	if !at.In(mem) || at.Offset(mem) != page+5 {
		t.Errorf("a bad access faulted at %#x", at)
	}
	for what, f := range map[string]func(){
		"a fault without an address": func() { Catch(func() { panic(withoutAddress{}) }).In(mem) },
		"a fault in other memory":    func() { at.In(mem[:page]) },
		"another panic":              func() { Catch(func() { panic("bug") }) },
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s was recovered", what)
				}
			}()
			f()
		}()
	}
}
