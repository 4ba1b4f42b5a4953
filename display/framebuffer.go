package display

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"image"
	"image/draw"
	"image/png"
	"strconv"
	"strings"
)

const (
	tileSide = 64 // pixels
	// The size of a screen that is off.
	blankWidth, blankHeight = 640, 480
)

// framebuffer holds the latest committed frame, and the serial at which each tile last changed. It can therefore
// compute the changes for any viewer without per-viewer state.
type framebuffer struct {
	id     string // unique to one screen size in one process
	serial uint64 // of the frame
	frame  Frame
	tiles  []uint64 // serial of each tile's last change
}

// equals reports whether a frame is identical to the stored one.
func (f *framebuffer) equals(is *Frame) bool {
	was := &f.frame
	return was.Width == is.Width && was.Height == is.Height && was.CapsLock == is.CapsLock && bytes.Equal(was.Pixels, is.Pixels)
}

func (f *framebuffer) bounds() image.Rectangle {
	if f.frame.Width == 0 {
		return image.Rect(0, 0, blankWidth, blankHeight)
	}
	return image.Rect(0, 0, f.frame.Width, f.frame.Height)
}

func (f *framebuffer) tilesPerRow() int { return (f.bounds().Dx() + tileSide - 1) / tileSide }

func (f *framebuffer) tile(i int) image.Rectangle {
	x, y := i%f.tilesPerRow()*tileSide, i/f.tilesPerRow()*tileSide
	return image.Rect(x, y, x+tileSide, y+tileSide).Intersect(f.bounds())
}

// update stores a frame, and returns f, or a new framebuffer if f is nil or the size has changed. It takes the frame's
// pixels, and leaves it the previous buffer for reuse.
func (f *framebuffer) update(is *Frame) *framebuffer {
	if f == nil || f.frame.Width != is.Width || f.frame.Height != is.Height {
		f = &framebuffer{id: rand.Text(), frame: *is}
		f.tiles = make([]uint64, f.tilesPerRow()*((f.bounds().Dy()+tileSide-1)/tileSide))
		*is = Frame{}
		return f
	}
	f.serial++
	for i := range f.tiles {
		r := f.tile(i)
		for y := r.Min.Y; y < r.Max.Y && is.Width > 0; y++ {
			if !bytes.Equal(f.frame.row(r, y), is.row(r, y)) {
				f.tiles[i] = f.serial
				break
			}
		}
	}
	f.frame, *is = *is, f.frame
	return f
}

func (f *Frame) row(r image.Rectangle, y int) []byte {
	return f.Pixels[(y*f.Width+r.Min.X)*4 : (y*f.Width+r.Max.X)*4]
}

// since returns the changes since the update whose Next is after.
func (f *framebuffer) since(after string) (*Update, error) {
	p := &Update{Next: fmt.Sprint(f.id, "/", f.serial), Width: f.bounds().Dx(), Height: f.bounds().Dy(), Blank: f.frame.Width == 0, CapsLock: f.frame.CapsLock}
	changed := []image.Rectangle{f.bounds()}
	id, number, _ := strings.Cut(after, "/")
	if serial, err := strconv.ParseUint(number, 10, 64); err == nil && id == f.id && serial <= f.serial {
		changed = f.changed(serial)
	}
	for _, r := range changed {
		b, err := f.encode(r)
		if err != nil {
			return nil, fmt.Errorf("encode the frame: %w", err)
		}
		p.Parts = append(p.Parts, Part{r.Min.X, r.Min.Y, b})
	}
	return p, nil
}

// changed returns rectangles that cover the tiles newer than serial, at most one per row of tiles.
func (f *framebuffer) changed(serial uint64) (all []image.Rectangle) {
	for first := 0; first < len(f.tiles); first += f.tilesPerRow() {
		var r image.Rectangle
		for i := first; i < first+f.tilesPerRow(); i++ {
			if f.tiles[i] > serial {
				r = r.Union(f.tile(i))
			}
		}
		switch last := len(all) - 1; {
		case r.Empty():
		case last >= 0 && all[last].Min.X == r.Min.X && all[last].Max == image.Pt(r.Max.X, r.Min.Y):
			all[last].Max.Y = r.Max.Y
		default:
			all = append(all, r)
		}
	}
	return all
}

func (f *framebuffer) encode(r image.Rectangle) ([]byte, error) {
	to := image.NewRGBA(r)
	draw.Draw(to, r, image.Black, image.Point{}, draw.Src)
	for y := r.Min.Y; y < r.Max.Y && f.frame.Width > 0; y++ {
		from, row := f.frame.row(r, y), to.Pix[to.PixOffset(r.Min.X, y):]
		for i := 0; i < len(from); i += 4 {
			row[i], row[i+1], row[i+2] = from[i+2], from[i+1], from[i]
		}
	}
	var b bytes.Buffer
	err := (&png.Encoder{CompressionLevel: png.BestSpeed}).Encode(&b, to)
	return b.Bytes(), err
}

// Draw paints the update over the previous image, which may be nil, and returns the result and the changed rectangles.
// It validates everything, because the update comes from a guest's process.
func (p *Update) Draw(over *image.RGBA) (_ *image.RGBA, changed []image.Rectangle, err error) {
	if p.Width < 1 || p.Width > MaxWidth || p.Height < 1 || p.Height > MaxHeight || len(p.Parts) > MaxHeight/tileSide+1 {
		return nil, nil, fmt.Errorf("invalid screen update of %d by %d pixels in %d parts", p.Width, p.Height, len(p.Parts))
	}
	if all := image.Rect(0, 0, p.Width, p.Height); over == nil || over.Rect != all {
		over = image.NewRGBA(all)
	}
	for _, part := range p.Parts {
		size, err := png.DecodeConfig(bytes.NewReader(part.PNG))
		if err != nil {
			return nil, nil, fmt.Errorf("part of a screen update: %w", err)
		}
		if part.X < 0 || part.Y < 0 || size.Width > p.Width-part.X || size.Height > p.Height-part.Y {
			return nil, nil, fmt.Errorf("part of a screen update at %d,%d is outside the screen", part.X, part.Y)
		}
		from, err := png.Decode(bytes.NewReader(part.PNG))
		if err != nil {
			return nil, nil, fmt.Errorf("part of a screen update: %w", err)
		}
		r := from.Bounds().Add(image.Pt(part.X, part.Y))
		draw.Draw(over, r, from, image.Point{}, draw.Src)
		changed = append(changed, r)
	}
	return over, changed, nil
}
