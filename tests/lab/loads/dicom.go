package loads

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/images"
	"github.com/pollux-ha/pollux/tests/lab/scenario/dicom"
)

// NoDelay switches Nagle's algorithm off in all that uses DCMTK. Debian's build leaves it on, and so each image waits for a
// delayed acknowledgement or two, of 40 ms.
const NoDelay = "TCP_NODELAY=1"

// imagesTarget is for a server that mostly waits for its disk and its client.
const imagesTarget = 0.9

// dicomServer is Orthanc with DCMTK's clients.
type dicomServer struct {
	clients
	Options
	studies int // so many there are
	newest  dicom.Study
}

func (d *dicomServer) Cases() []Case {
	how := ""
	if d.NoDelay { // several times as many images, so these are rows of their own
		how = ", with TCP_NODELAY"
	}
	return []Case{
		{"DICOM server, images stored" + how, "images/s", imagesTarget, d.Images, func(ctx context.Context) (Result, error) { return d.rate(d.store(ctx, d.Images)) }},
		{"DICOM server, images returned" + how, "images/s", imagesTarget, d.Images, func(ctx context.Context) (Result, error) { return d.rate(d.fetch(ctx)) }},
	}
}

func (d *dicomServer) rate(took time.Duration, err error) (Result, error) {
	if err != nil {
		return Result{}, err
	}
	return Result{Rate: float64(d.newest.Images) / took.Seconds()}, nil
}

// client runs one of DCMTK's tools with its options, the server's address, and further arguments.
func (d *dicomServer) client(ctx context.Context, tool string, options []string, more ...string) error {
	argv := append([]string{tool, "-aet", images.ClientTitle, "-aec", images.DICOMTitle}, options...)
	argv = append(argv, Address, fmt.Sprint(images.DICOMPort))
	var env []string
	if d.NoDelay {
		env = []string{NoDelay}
	}
	_, err := d.run(ctx, env, append(argv, more...)...)
	return err
}

func (d *dicomServer) Ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return d.client(ctx, "echoscu", nil)
}

func (d *dicomServer) WarmUp(ctx context.Context) error {
	_, err := d.store(ctx, 10)
	if err == nil {
		_, err = d.fetch(ctx)
	}
	return err
}

// store sends a new study to the server and returns how long that took.
func (d *dicomServer) store(ctx context.Context, images int) (time.Duration, error) {
	d.studies++
	d.newest = dicom.Study{Number: d.studies, Images: images, Side: d.Side}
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

// fetch has the server return the newest study, checks every image, and returns how long the transfer took.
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
