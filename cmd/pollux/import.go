package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

// importResult is the output of `guest import`.
type importResult struct {
	Verdict string         `json:"verdict"`
	Guest   *console.Guest `json:"guest"`
	Left    []domain.Left  `json:"left_out"`
}

// importer holds the flags and state of "guest import".
type importer struct {
	configPath string
	hosts      []string
	bridges    map[string]string
	macs       map[string]string
	images     map[string]string
	storage    []string
	kernel     string
	// firmware overrides the firmware in the description.
	firmware string
	// virtioWin is an ISO with drivers.
	virtioWin string
	// diskBus and netModel apply to all disks and NICs. If they are empty, the import chooses.
	diskBus  diskBus
	netModel string
	bootDisk string
	convert  bool
	// identity holds the values of --uuid and --smbios.
	identity raftstate.Identity
	// A value in settings applies only if given reports that its flag is set.
	settings guestSettings
	given    func(name string) bool
	machine  domain.Options
	start    bool
	dryRun   bool

	oldCluster bool           // see devices.Facts
	noSandbox  error          // see importPlan
	folder     string         // directory of the description
	windows    bool           // the source VM runs Windows
	host       *config.Config // this host's configuration; nil if it has none
}

func (p *app) guestImportCommand() *cobra.Command {
	var o importer
	cmd := &cobra.Command{
		Use:   "import NAME DESCRIPTION",
		Short: "Import a VM from another hypervisor",
		Long: `DESCRIPTION is the configuration of the source VM:

  libvirt, KVM        the output of "virsh dumpxml --inactive NAME"
  VMware, VirtualBox  an OVA, an OVF, or a .vmx file next to its disks
  oVirt, RHV          an OVA or OVF
  Proxmox             the output of "qm config NUMBER", next to copies of the disks

Shut down the source VM first. Its disks are converted to raw disks on this host, where the guest first starts. The
source images are not modified. The guest gets virtio devices if it has or gets drivers for them, and otherwise SATA
disks and e1000 NICs. "pollux guest set" changes that later.

The command first prints a verdict, what you must do, and what differs from the source VM. --dry-run stops there,
and needs neither a daemon nor KVM.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.importGuest(cmd, args[0], args[1], &o)
		},
	}
	f := cmd.Flags()
	configFlag(cmd, &o.configPath)
	f.StringSliceVar(&o.hosts, "hosts", nil, "hosts for the guest and its replica; this host comes first (default: both hosts of a pair)")
	f.StringToStringVar(&o.bridges, "bridge", nil, "map a source network to a bridge: NETWORK=BRIDGE[/VLAN], where NETWORK can also be NETWORK/PORTGROUP, NETWORK/VLAN or a NIC number (default: the bridge of the same name)")
	f.StringToStringVar(&o.macs, "mac", nil, "set a NIC's MAC address: NUMBER=ADDRESS")
	f.StringToStringVar(&o.images, "image", nil, "set a disk's image file: DISK=FILE, using the disk's name in the description")
	f.StringSliceVar(&o.storage, "storage", nil, "storage for all disks, or for one: [DISK=]STORAGE (default: the state directory)")
	f.StringVar(&o.machine.Machine, "machine", "", "VM to import if the description contains several")
	f.StringVar(&o.machine.Configuration, "configuration", "", "deployment configuration if the OVF offers several (default: the OVF's)")
	f.StringVar(&o.kernel, "kernel", "", "boot this kernel with the description's initrd and command line, for disks without a boot loader")
	f.StringVar(&o.firmware, "firmware", "", "boot with uefi or bios (default: from the source VM)")
	virtioWinFlag(f, &o.virtioWin)
	f.Var(&o.diskBus, "disk-bus", "disk bus: virtio, sata or nvme (default: by the guest's drivers)")
	f.StringVar(&o.netModel, "net-model", "", "NIC model: virtio or e1000 (default: by the guest's drivers)")
	f.StringVar(&o.bootDisk, "boot-disk", "", "disk to boot from, by its name in the description (default: the source VM's)")
	f.BoolVar(&o.convert, "convert", false, "adapt the imported copy of Linux to virtio with virt-v2v")
	o.settings.importFlags(f)
	o.given = f.Changed
	identityFlags(f, &o.identity)
	f.BoolVar(&o.start, "start", false, "start the guest immediately")
	dryRunFlag(f, &o.dryRun)
	return p.withOutput(cmd)
}

// importGuest reads the description, prints the plan, converts the disks and creates the guest.
func (p *app) importGuest(cmd *cobra.Command, name, path string, o *importer) error {
	ctx := cmd.Context()
	if err := o.loadConfig(cmd.Flags().Changed("config")); err != nil {
		return err
	}
	path, err := findDescription(path)
	if err != nil {
		return err
	}
	if isHyperV(path) {
		return o.hyperVInstructions(ctx, name, path)
	}
	if o.given("memory") {
		if o.machine.MemoryBytes, err = parseMemory(o.settings.memory); err != nil {
			return usagef("--memory %s: %w", o.settings.memory, err)
		}
	}
	if o.virtioWin != "" {
		o.machine.System = domain.Windows
	}
	d, archive, err := readDomain(path, o.machine)
	if err != nil {
		return err
	}
	o.folder = filepath.Dir(path)
	c := p.client()
	if o.host != nil {
		status, err := c.Status(ctx) // check reports any error later
		o.oldCluster = err == nil && status.Level > 0 && status.Level < 5
	}
	plan, err := o.plan(ctx, d, archive)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if ext := filepath.Ext(path); strings.EqualFold(ext, ".ovf") {
		plan.manifest = strings.TrimSuffix(path, ext) + ".mf"
	}
	if err := plan.chooseStorage(o.storage); err != nil {
		return err
	}
	// Do all checks that can reject the import before any disk is copied.
	g, err := o.check(cmd, c, name, plan)
	if err != nil {
		return err
	}
	if o.dryRun {
		warn(cmd, g.Warnings)
		return p.write(cmd.OutOrStdout(), &importResult{Verdict: plan.verdict(), Guest: g, Left: plan.notes()}, func(w io.Writer) { plan.show(w, name) })
	}
	if plan.bootErr != nil {
		return fmt.Errorf("%s: %w", path, plan.bootErr)
	}
	if p.output == formatTable {
		plan.show(cmd.OutOrStdout(), name)
	}
	shown := plan.notes()
	g, err = o.create(ctx, cmd.ErrOrStderr(), c, name, plan)
	if err != nil {
		return err
	}
	warn(cmd, g.Warnings)
	return p.write(cmd.OutOrStdout(), &importResult{Verdict: plan.verdict(), Guest: g, Left: plan.notes()}, func(w io.Writer) {
		plan.showNotes(w, slices.DeleteFunc(plan.notes(), func(l domain.Left) bool { return slices.Contains(shown, l) }))
		fmt.Fprintln(w, describeGuest(g))
	})
}

// create converts the disks and creates the guest.
func (o *importer) create(ctx context.Context, stderr io.Writer, c *console.Client, name string, plan *importPlan) (g *console.Guest, err error) {
	if err := plan.setFolders(o.host, name); err != nil {
		return nil, err
	}
	made, err := importDisks(ctx, stderr, o.host.GuestDir(name), plan, func() error {
		return recheckCreate(ctx, c, console.CreateRequest{Name: name, Spec: plan.spec, DryRun: true})
	})
	if err == nil {
		err = adoptDisks(o.host.GuestDir(name), made)
	}
	if err == nil {
		g, err = c.Create(ctx, console.CreateRequest{Name: name, Spec: plan.spec, Start: o.start, UnprotectedMaxSeconds: int64(o.settings.objective), Operator: operator()})
	}
	if err != nil && exitCode(err) != exitUnknown {
		// If it is unknown whether the guest was created, its disks are kept.
		for _, path := range made {
			err = errors.Join(err, volume.Remove(path))
		}
	}
	return g, err
}

// loadConfig reads the host's configuration. A dry run works without one, unless --config was given.
func (o *importer) loadConfig(named bool) (err error) {
	o.host, err = config.Load(o.configPath)
	if o.dryRun && !named && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// check validates the guest with a dry run on the daemon. If the import is itself a dry run and there is no daemon, it
// validates only the spec.
func (o *importer) check(cmd *cobra.Command, c *console.Client, name string, m *importPlan) (*console.Guest, error) {
	ctx := cmd.Context()
	spec := m.spec
	if o.dryRun { // the user may need the result to choose a bridge
		spec.Nets = slices.DeleteFunc(slices.Clone(spec.Nets), func(n raftstate.NetSpec) bool {
			err := o.checkBridge(n.Bridge)
			return names.Network(n.Bridge) != nil || err != nil && !errors.Is(err, fs.ErrNotExist)
		})
	}
	if o.host != nil {
		hosts, err := thisHostFirst(ctx, c, o.hosts, o.host.Name)
		if err == nil {
			m.spec.Hosts, spec.Hosts = hosts, hosts
			g, err := c.Create(ctx, console.CreateRequest{Name: name, Spec: spec, DryRun: true})
			var refused *console.Error
			// The hosts reject it in their current state, e.g. because one has no KVM.
			if o.dryRun && errors.As(err, &refused) && refused.Code == console.CodeRefused {
				m.addAction("the cluster's hosts", "%s", refused.Message)
				return m.guest(name), nil
			}
			if err == nil && o.dryRun {
				g.Spec.Nets = m.spec.Nets
			}
			return g, err
		}
		if !o.dryRun || exitCode(err) != exitUnavailable {
			return nil, err
		}
	}
	m.spec.Hosts = append([]string{}, o.hosts...)
	if len(m.spec.Hosts) == 0 && o.host != nil {
		m.spec.Hosts = []string{o.host.Name}
	}
	if spec.Hosts = m.spec.Hosts; len(spec.Hosts) == 0 {
		spec.Hosts = []string{"a"} // a placeholder, so that the rest can be validated
	}
	if err := errors.Join(names.Guest(name), spec.StoredVLANs().Validate()); err != nil {
		return nil, usagef("%w", err)
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "No daemon is responding: host compatibility and name or address conflicts are checked only during the actual import.")
	return m.guest(name), nil
}

// guest returns the guest that would be created, for use when the daemon has not returned one.
func (m *importPlan) guest(name string) *console.Guest {
	return &console.Guest{Name: name, Desired: raftstate.DesiredStopped, Mode: raftstate.Stopped, State: "stopped", Spec: m.spec, Processes: []console.Process{}}
}

// readDomain reads a description. archive is the OVA that contained it, or empty.
func readDomain(path string, o domain.Options) (d *domain.Domain, archive string, err error) {
	if isArchive(path) {
		text, err := diskimage.Descriptor(path)
		if err != nil {
			return nil, "", err
		}
		if d, err = domain.Parse(text, o); err != nil {
			return nil, "", fmt.Errorf("%s: %w", path, err)
		}
		return d, path, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, "", fmt.Errorf("read the description: %w", err)
	}
	defer f.Close()
	if how := wrongFileHint(path); how != "" {
		return nil, "", fmt.Errorf("%s: %s", path, how)
	}
	b, err := domain.Read(f)
	if err == nil {
		d, err = domain.Parse(b, o)
	}
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", path, err)
	}
	return d, "", nil
}

// thisHostFirst returns the guest's hosts with this host, which has the disks, first.
func thisHostFirst(ctx context.Context, c *console.Client, hosts []string, self string) (_ []string, err error) {
	if len(hosts) == 0 {
		if hosts, err = pairHosts(ctx, c); err != nil {
			return nil, err
		}
	}
	if !slices.Contains(hosts, self) {
		return nil, usagef("--hosts %s: must include this host, %s, because the disks are imported here", strings.Join(hosts, ","), self)
	}
	others := slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == self })
	return append([]string{self}, others...), nil
}

// recheckCreate checks again that the guest can be created, because reading the disks may take hours.
func recheckCreate(ctx context.Context, c *console.Client, r console.CreateRequest) error {
	s, err := c.Status(ctx)
	if err != nil {
		return err
	}
	if q := s.Quorum; q.Reachable < q.Needed {
		return console.Errorf(console.CodeNoQuorum, "no quorum: %d of %d voters are reachable, and %d are required to create the guest", q.Reachable, q.Voters, q.Needed)
	}
	_, err = c.Create(ctx, r)
	return err
}

// importDisks creates the raw disks and returns the paths of those that it created, even on error. The disks get their
// final names once all have been read and recheck succeeds. On an earlier failure the data read so far is kept, and
// running the same command resumes from it.
func importDisks(ctx context.Context, stderr io.Writer, dir string, m *importPlan, recheck func() error) (made []string, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the guest's directory: %w", err)
	}
	images := make([]diskimage.Request, len(m.images))
	byFolder := map[string][]diskimage.Request{}
	for i, from := range m.images {
		folder := dir
		if i < len(m.folders) {
			folder = cmp.Or(m.folders[i], dir)
		}
		target := filepath.Join(folder, fmt.Sprintf("disk%d.raw", i))
		if err := checkAbsent(target); err != nil {
			return nil, err
		}
		images[i] = diskimage.Request{Image: from.source, Path: target, Options: diskimage.Options{Format: from.format, Member: from.member, Manifest: m.manifest}}
		if m.progress != nil {
			images[i].Options.Progress = func(done, total int64) { m.progress(i, done, total) }
		}
		if from.source != "" { // an empty disk is created at the first start
			byFolder[folder] = append(byFolder[folder], images[i])
		}
	}
	for folder, some := range byFolder {
		if err := cmp.Or(os.MkdirAll(folder, 0o700), diskimage.Fits(ctx, folder, some)); err != nil {
			return nil, err
		}
	}
	adapter, err := m.newAdaptation(ctx, stderr)
	if err != nil {
		return nil, err
	}
	defer adapter.close()
	ready := make([]*diskimage.Prepared, len(images))
	defer func() {
		for _, d := range ready {
			if d != nil {
				d.Close()
			}
		}
	}()
	for i := 0; i < len(images) && err == nil; i++ {
		if images[i].Image != "" {
			ready[i], err = importDisk(ctx, stderr, i, images[i])
		}
		if err == nil {
			err = adapter.add(ctx, ready[i])
		}
	}
	if err == nil {
		err = adapter.adapt(ctx)
	}
	if err == nil {
		err = recheck()
	}
	for i, d := range ready {
		if err == nil && d != nil {
			err = d.Change(adapter.disks[i].Apply)
		}
	}
	if err != nil {
		if slices.ContainsFunc(ready, (*diskimage.Prepared).Resumable) {
			err = fmt.Errorf("%w. Disks already imported remain in %s: run the same command to resume", err, strings.Join(slices.Sorted(maps.Keys(byFolder)), " and "))
		}
		return nil, err
	}
	for i, d := range ready {
		if d == nil {
			continue
		}
		got, err := d.Commit()
		if err != nil {
			return made, fmt.Errorf("disk %d: %w", i, err)
		}
		made = append(made, images[i].Path)
		m.spec.Disks[i].SizeBytes = got.SizeBytes // an OVF sometimes rounds the size
	}
	return made, nil
}

// importDisk converts one disk, and shows the progress on a terminal.
func importDisk(ctx context.Context, stderr io.Writer, i int, k diskimage.Request) (*diskimage.Prepared, error) {
	if terminalSize(stderr) != nil {
		p := newProgress(stderr)
		defer p.end()
		k.Options.Progress = p.update
	}
	d, err := diskimage.Prepare(ctx, k.Image, k.Path, k.Options)
	if err != nil {
		return nil, fmt.Errorf("disk %d: %w", i, err)
	}
	return d, nil
}
