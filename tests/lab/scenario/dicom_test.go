package scenario

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tests/lab/images"
	"github.com/pollux-ha/pollux/tests/lab/scenario/dicom"
)

// dicomCommand returns the command line of a DCMTK client. Its timeouts replace the defaults of 30 and 60 s, which a
// failover between emulated hosts can exceed.
func (s *stage) dicomCommand(program string, options ...string) []string {
	timeout := fmt.Sprint(waitTimeout.Seconds())
	argv := []string{program, "-v", "-aet", images.ClientTitle, "-aec", images.DICOMTitle, "--acse-timeout", timeout, "--dimse-timeout", timeout}
	return append(append(argv, options...), s.address, fmt.Sprint(images.DICOMPort))
}

// store sends a study to the server, on one association.
func (s *stage) store(d dicom.Study) *clientProcess {
	s.Helper()
	name := fmt.Sprint("study", d.Number)
	if err := os.MkdirAll(s.outside(name), 0o755); err != nil {
		s.Fatal(err)
	}
	if err := d.Write(s.outside(name)); err != nil {
		s.Fatal(err)
	}
	argv := s.dicomCommand("storescu", "--socket-timeout", "0", "--scan-directories")
	return s.start("Received Store Response (Success)", append(argv, s.inside(name))...)
}

// stored waits until a study is stored.
func (s *stage) stored(d dicom.Study, p *clientProcess) {
	s.Helper()
	if n := p.end(); n != d.Images {
		s.Fatalf("%d of %d images were accepted\n%s", n, d.Images, p.outputTail())
	}
	s.step("study %d is stored", d.Number)
}

// fetch asks for a study: C-GET on the client's association, or C-MOVE, for which the server opens one to the client.
func (s *stage) fetch(d dicom.Study, move bool) *clientProcess {
	s.Helper()
	dir := fmt.Sprintf("fetched%d", d.Number)
	if err := os.RemoveAll(s.outside(dir)); err != nil {
		s.Fatal(err)
	}
	if err := os.MkdirAll(s.outside(dir), 0o777); err != nil {
		s.Fatal(err)
	}
	query := []string{"-S", "-od", s.inside(dir), "-k", "QueryRetrieveLevel=STUDY", "-k", "StudyInstanceUID=" + d.UID()}
	if move {
		query = append(query, "-aem", images.ClientTitle, "--port", fmt.Sprint(images.ClientDICOMPort))
		return s.start("Received Store Request", s.dicomCommand("movescu", query...)...)
	}
	return s.start("Received C-STORE Request", s.dicomCommand("getscu", query...)...)
}

// fetched waits until a study has arrived and checks every image.
func (s *stage) fetched(d dicom.Study, p *clientProcess) {
	s.Helper()
	p.end()
	if err := d.Check(s.outside(fmt.Sprintf("fetched%d", d.Number))); err != nil {
		s.Errorf("%v\n%s", err, p.outputTail())
	}
	s.step("study %d is fetched", d.Number)
}

// dicomUp waits until the server answers.
func (s *stage) dicomUp() {
	s.Helper()
	s.eventually("the DICOM server answers", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, err := s.run(ctx, nil, s.dicomCommand("echoscu")...)
		return err
	})
}

// A radiology department's image server loses its host while a study is being stored and while it is being fetched: no
// image is lost, no association breaks.
func TestImagesOutliveTheirHost(t *testing.T) {
	s := newStage(t, options{image: orthanc})
	s.spent = true
	if a := s.client.Address(lab.LAN).String(); a != images.ClientAddress {
		t.Fatalf("the client has the address %s, and the server sends to %s", a, images.ClientAddress)
	}
	small, large := dicom.Study{Number: 1, Images: 60, Side: 128}, dicom.Study{Number: 2, Images: 500, Side: 128}
	s.stored(small, s.store(small))
	s.fetched(small, s.fetch(small, false))

	p := s.store(large)
	p.until(large.Images / 5)
	dead, _ := s.pullPlug()
	s.stored(large, p)

	s.must(dead.Name+" is on again", dead.PowerOn(s.Context()))
	s.protected()
	p = s.fetch(large, true)
	p.until(large.Images / 5)
	s.pullPlug()
	s.fetched(large, p)
	s.fetched(small, s.fetch(small, false))
}
