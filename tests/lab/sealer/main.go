// Command sealer runs in a small guest. It seals a secret to the firmware's measurements, as BitLocker does, unless its
// TPM already has one. Then it repeatedly extends a PCR and unseals the secret, and logs that on its console. Port 80
// answers after the next such round.
package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/vmm/tpm/tpmtest"
)

// The PCRs of the firmware's code, the boot loaders and Secure Boot's keys; and one that only a reset clears.
var measured, own = []int{0, 4, 7}, 15

func main() {
	log.SetFlags(0)
	log.Fatal("L2: FAILED ", run())
}

func run() error {
	f, err := os.OpenFile("/dev/tpm0", os.O_RDWR, 0)
	if err != nil {
		return err
	}
	t := tpmtest.TPM(func(command []byte) ([]byte, error) {
		if _, err := syscall.Write(int(f.Fd()), command); err != nil {
			return nil, err
		}
		b := make([]byte, 4096)
		n, err := syscall.Read(int(f.Fd()), b)
		return b[:max(n, 0)], err
	})
	if _, err = t.Unseal(measured...); errors.Is(err, tpmtest.NoSuchHandle) {
		err = t.Seal([]byte(rand.Text()), measured...)
	}
	if err != nil {
		return fmt.Errorf("the secret: %w", err)
	}
	l, err := net.Listen("tcp", ":80")
	if err != nil {
		return err
	}
	rounds := make(chan struct{})
	go answer(l, rounds)
	var want [32]byte
	for boot, round := rand.Text()[:8], 1; ; round++ {
		before, text := want, fmt.Sprint(boot, round)
		want = tpmtest.Extended(before, text)
		// Linux gives this command 750 ms, and an outage in the lab is longer. The TPM carries it out all the same.
		if _, err := t.Run(tpmtest.Extend(own, text)); errors.Is(err, syscall.ETIME) {
			log.Print("L2: Linux has not waited for the TPM")
			time.Sleep(10 * time.Second)
		} else if err != nil {
			return fmt.Errorf("extend: %w", err)
		}
		if has, err := t.PCR(own); err != nil || has != want {
			return fmt.Errorf("the PCR was %x, is %x and should be %x: %w", before, has, want, err)
		}
		secret, err := t.Unseal(measured...)
		if err != nil {
			return fmt.Errorf("unseal: %w", err)
		}
		log.Printf("L2: boot %s round %d secret %s.", boot, round, secret)
		select {
		case rounds <- struct{}{}:
		case <-time.After(2 * time.Second):
		}
	}
}

// answer has each client wait for a whole round.
func answer(l net.Listener, rounds <-chan struct{}) {
	for {
		c, err := l.Accept()
		if err != nil {
			log.Fatal("L2: FAILED ", err)
		}
		_, _ = c.Read(make([]byte, 4096)) // the client reports any failure
		<-rounds
		<-rounds
		_, _ = fmt.Fprint(c, "HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
		c.Close()
	}
}
