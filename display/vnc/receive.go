package vnc

import (
	"encoding/binary"
	"fmt"
	"image"
	"io"

	"github.com/pollux-ha/pollux/display"
)

// Client message types (RFC 6143, 7.5), and QEMU's extended key event.
const (
	setPixelFormat = 0
	setEncodings   = 2
	updateRequest  = 3
	keyEvent       = 4
	pointerEvent   = 5
	cutText        = 6
	qemuMessage    = 255
)

// lengths has the length of each message after its type byte, without its variable part.
var lengths = map[byte]int{setPixelFormat: 19, setEncodings: 3, updateRequest: 9, keyEvent: 7, pointerEvent: 5, cutText: 7, qemuMessage: 11}

// receive handles the viewer's messages until an error occurs.
func (v *session) receive() error {
	for {
		kind, err := v.in.ReadByte()
		if err != nil {
			return err
		}
		n, known := lengths[kind]
		if !known {
			return fmt.Errorf("it has sent a message of the unknown type %d", kind)
		}
		b, err := v.exchange(nil, n)
		if err == nil {
			err = v.handle(kind, b)
		}
		if err != nil {
			return err
		}
	}
}

func (v *session) handle(kind byte, b []byte) error {
	be := binary.BigEndian
	u16 := func(at int) int { return int(be.Uint16(b[at:])) }
	switch kind {
	case setPixelFormat:
		f, err := parseFormat(b[3:])
		if err != nil {
			return err
		}
		v.change(func() { v.format = f })
	case setEncodings:
		list, err := v.exchange(nil, 4*u16(1))
		if err != nil {
			return err
		}
		v.change(func() { v.applyEncodings(list) })
	case updateRequest:
		v.change(func() {
			if v.requested = true; b[0] == 0 {
				v.markDirty(image.Rect(u16(1), u16(3), u16(1)+u16(5), u16(3)+u16(7)))
			}
		})
	case keyEvent:
		v.mu.Lock()
		capsLock := v.capsLock
		v.mu.Unlock()
		v.add(v.input.keysym(be.Uint32(b[3:]), b[0] != 0, capsLock))
	case qemuMessage:
		if b[0] != 0 {
			return fmt.Errorf("it has sent QEMU's message %d, which was not offered", b[0])
		}
		if scanCode := be.Uint32(b[7:]); scanCode != 0 && scanCode <= 0xff {
			v.add(v.input.key(display.Key(scanCode), u16(1) != 0))
		} else {
			v.add(v.input.keysym(be.Uint32(b[3:]), u16(1) != 0, false))
		}
	case pointerEvent:
		v.mu.Lock()
		relative := v.relative
		v.mu.Unlock()
		v.add(v.input.pointer(b[0], image.Pt(u16(1), u16(3)), relative))
	case cutText: // the guest has no clipboard
		_, err := io.CopyN(io.Discard, v.in, int64(be.Uint32(b[3:])))
		return err
	}
	return nil
}

func (v *session) add(events []display.Event) {
	for _, e := range events {
		if err := v.queue.Add(e); err != nil {
			v.lost(err)
		}
	}
}
