package loads

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"time"
)

// BulkDiskMiB is the size of the bulk guest's disk.
const BulkDiskMiB = 64

// BulkScript runs in the bulk guest: iperf3's server, two web servers, and a port that takes a line of options for fio. There the guest sends an empty
// line when the job is ready, waits for a line, sends another empty line when the job is done, and then fio's output.
const BulkScript = webScript + `iperf3 --server --interval 0 >/dev/null &
nc -ll -p ` + fioPort + ` -e sh -c 'read -r options || exit; exec 3>&1
echo "$(fio $options --filename=$(echo /dev/?da) --exec_prerun="echo >&3; read go" --exec_postrun="echo >&3; true" 2>&1)"'`

const (
	fioPort = "5202"
	mib     = 1 << 20

	// iperf3 sends one random block over and over. A long block of odd length keeps the guest's pages from repeating, which
	// would make checkpoints cheaper than they are with real data.
	iperfBlock = mib - 3
)

// bulk measures throughput with iperf3, fio and curl. A request is one MiB.
type bulk struct {
	clients
	mib       int // Options.MiB
	protected bool
	noDisk    bool
}

// fioJob is an access pattern, in fio's terms.
type fioJob struct {
	rw              string
	blockKiB, depth int
}

var sequentialWrite = fioJob{"write", 1024, 1}

// Protected returns a server's clients for a protected guest. Bulk cases whose data all goes to the replica then move a quarter as much,
// because they are many times slower.
func Protected(s Server) Server {
	if b, ok := s.(bulk); ok {
		b.protected = true
		return b
	}
	return s
}

// WithoutDisk returns a server's clients for a guest without a disk. Bulk then has only its network cases.
func WithoutDisk(s Server) Server {
	if b, ok := s.(bulk); ok {
		b.noDisk = true
		return b
	}
	return s
}

func (b bulk) Cases() []Case {
	replicated := b.mib
	if b.protected {
		replicated /= 4
	}
	network := func(name string, options ...string) Case {
		return Case{Name: "iperf3, MiB " + name, Unit: "MiB/s", Requests: replicated,
			Measure: func(ctx context.Context) (Result, error) { return b.iperf(ctx, replicated, options...) }}
	}
	disk := func(name string, job fioJob, size int) Case {
		return Case{Name: "fio, MiB " + name, Unit: "MiB/s", Requests: size,
			Measure: func(ctx context.Context) (Result, error) { return b.fio(ctx, job, size) }}
	}
	cases := []Case{network("to the guest"), network("from the guest", "--reverse")}
	if b.noDisk {
		return cases
	}
	return append(cases,
		disk("of sequential reads", fioJob{"read", 1024, 1}, 2*b.mib),
		disk("of sequential writes", sequentialWrite, replicated),
		disk("of random reads", fioJob{"randread", 8, 32}, b.mib/2),
		disk("of random writes", fioJob{"randwrite", 8, 32}, replicated/2),
		b.download("file server, MiB in files of 1 MiB", "http://"+Address+"/large[1-16]", 16),
		b.download("web server with TLS, MiB in files of 64 KiB", "https://"+Address+"/small[1-64]", 4),
	)
}

func (b bulk) Ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c, err := b.lab.Dial(ctx, net.JoinHostPort(Address, fioPort))
	if err != nil {
		return err
	}
	return c.Close()
}

// WarmUp fills the disk, so that reads find data and writes allocate nothing, and has the guest touch its network buffers.
func (b bulk) WarmUp(ctx context.Context) error {
	if !b.noDisk {
		if _, err := b.fio(ctx, sequentialWrite, BulkDiskMiB); err != nil {
			return err
		}
	}
	_, err := b.iperf(ctx, 16)
	return err
}

func (b bulk) iperf(ctx context.Context, sizeMiB int, options ...string) (Result, error) {
	out, err := b.run(ctx, nil, append([]string{"iperf3", "--client", Address, "--json", "--interval", "0",
		"--bytes", fmt.Sprint(sizeMiB * mib), "--length", fmt.Sprint(iperfBlock)}, options...)...)
	if err != nil {
		return Result{}, err
	}
	return parseIperf(out)
}

// parseIperf returns the receiver's rate. The sender's includes what is still in its socket buffer.
func parseIperf(out []byte) (Result, error) {
	var report struct {
		Error string
		End   struct {
			Received struct{ Bytes, Seconds float64 } `json:"sum_received"`
		}
	}
	if err := json.Unmarshal(out, &report); err != nil {
		return Result{}, fmt.Errorf("parse iperf3's output: %w: %.300s", err, out)
	}
	switch r := report.End.Received; {
	case report.Error != "":
		return Result{}, fmt.Errorf("iperf3: %s", report.Error)
	case r.Bytes <= 0 || r.Seconds <= 0:
		return Result{}, fmt.Errorf("iperf3 received %v bytes in %v s", r.Bytes, r.Seconds)
	default:
		return Result{Rate: r.Bytes / mib / r.Seconds}, nil
	}
}

func (b bulk) fio(ctx context.Context, job fioJob, sizeMiB int) (Result, error) {
	c, err := b.lab.Dial(ctx, net.JoinHostPort(Address, fioPort))
	if err != nil {
		return Result{}, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	// refill_buffers and randrepeat=0 give each write new random data, also from one run to the next.
	if _, err := fmt.Fprintf(c, "--output-format=json --max-jobs=2 --name=bulk --thread --direct=1 --ioengine=libaio "+
		"--refill_buffers --randrepeat=0 --norandommap --gtod_reduce=1 --end_fsync=1 --rw=%s --bs=%dk --iodepth=%d --io_size=%dm\n",
		job.rw, job.blockKiB, job.depth, sizeMiB); err != nil {
		return Result{}, err
	}
	// The job is timed here and not by fio: a protected guest's second line arrives only when the replica has all the writes.
	r := bufio.NewReader(c)
	if err := emptyLine(r); err != nil {
		return Result{}, err
	}
	began := time.Now()
	if _, err := fmt.Fprintln(c); err != nil {
		return Result{}, err
	}
	if err := emptyLine(r); err != nil {
		return Result{}, err
	}
	took := time.Since(began)
	out, err := io.ReadAll(r)
	if err != nil {
		return Result{}, err
	}
	return Result{Rate: float64(sizeMiB) / took.Seconds()}, checkFio(out, int64(sizeMiB)*mib)
}

func emptyLine(r *bufio.Reader) error {
	if line, _ := r.ReadString('\n'); line != "\n" {
		rest, _ := io.ReadAll(r)
		return fmt.Errorf("fio ended early: %s%.300s", line, rest)
	}
	return nil
}

// checkFio checks in fio's output that a single job has read or written size bytes.
func checkFio(out []byte, size int64) error {
	var report struct {
		Jobs []struct {
			Error       int
			Read, Write struct {
				Bytes int64 `json:"io_bytes"`
			}
		}
	}
	start := max(0, bytes.IndexByte(out, '{')) // notices come first
	if err := json.Unmarshal(out[start:], &report); err != nil {
		return fmt.Errorf("parse fio's output: %w: %.300s", err, out)
	}
	if len(report.Jobs) != 1 {
		return fmt.Errorf("fio reports %d jobs instead of one", len(report.Jobs))
	}
	j := report.Jobs[0]
	if moved := j.Read.Bytes + j.Write.Bytes; j.Error != 0 || moved < size {
		return fmt.Errorf("fio moved %d of %d bytes, with errno %d", moved, size, j.Error)
	}
	return nil
}
