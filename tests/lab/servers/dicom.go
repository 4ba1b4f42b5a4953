package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/images"
	"github.com/pollux-ha/pollux/tests/lab/scenario/dicom"
)

const serverDICOM = "orthanc"

// noDelay switches Nagle's algorithm off in all that uses DCMTK. Debian's build leaves it on, and so each image waits for a
// delayed acknowledgement or two, of 40 ms.
const noDelay = "TCP_NODELAY=1"

// imagesTarget is for a server that mostly waits for its disk and its client.
const imagesTarget = 0.9

// dicomServer is Orthanc with DCMTK's clients.
type dicomServer struct {
	clients
	options
	studies int // so many there are
	newest  dicom.Study
}

func (d *dicomServer) cases() []measured {
	how := ""
	if d.noDelay { // several times as many images, so these are rows of their own
		how = ", with TCP_NODELAY"
	}
	return []measured{
		{"DICOM server, images stored" + how, "images/s", imagesTarget, d.images, func(ctx context.Context) ([]float64, error) { return d.rate(d.store(ctx, d.images)) }},
		{"DICOM server, images returned" + how, "images/s", imagesTarget, d.images, func(ctx context.Context) ([]float64, error) { return d.rate(d.fetch(ctx)) }},
	}
}

func (d *dicomServer) rate(took time.Duration, err error) ([]float64, error) {
	if err != nil {
		return nil, err
	}
	return []float64{float64(d.newest.Images) / took.Seconds()}, nil
}

// client runs one of DCMTK's programs: its options, the server's address, and what more it takes.
func (d *dicomServer) client(ctx context.Context, program string, options []string, more ...string) error {
	argv := append([]string{program, "-aet", images.ClientTitle, "-aec", images.DICOMTitle}, options...)
	argv = append(argv, guestAddress, fmt.Sprint(images.DICOMPort))
	var env []string
	if d.noDelay {
		env = []string{noDelay}
	}
	_, err := d.run(ctx, env, append(argv, more...)...)
	return err
}

func (d *dicomServer) ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return d.client(ctx, "echoscu", nil)
}

func (d *dicomServer) warmUp(ctx context.Context) error {
	_, err := d.store(ctx, 10)
	if err == nil {
		_, err = d.fetch(ctx)
	}
	return err
}

// store sends a new study to the server and returns how long that took.
func (d *dicomServer) store(ctx context.Context, images int) (time.Duration, error) {
	d.studies++
	d.newest = dicom.Study{Number: d.studies, Images: images, Side: d.side}
	dir, err := d.emptyDir("study")
	if err != nil {
		return 0, err
	}
	if err := d.newest.Write(dir); err != nil {
		return 0, err
	}
	began := time.Now()
	err = d.client(ctx, "storescu", []string{"--scan-directories"}, dir)
	return time.Since(began), err
}

// fetch has the server return the newest study, looks at every image, and returns how long it took to come.
func (d *dicomServer) fetch(ctx context.Context) (time.Duration, error) {
	dir, err := d.emptyDir("fetched")
	if err != nil {
		return 0, err
	}
	began := time.Now()
	err = d.client(ctx, "getscu", []string{"-S", "-od", dir, "-k", "QueryRetrieveLevel=STUDY", "-k", "StudyInstanceUID=" + d.newest.UID()})
	took := time.Since(began)
	if err != nil {
		return 0, err
	}
	return took, d.newest.Check(dir)
}
