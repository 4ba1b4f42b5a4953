package raftstate

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Identity holds the strings in the VM's SMBIOS tables, and has the same fields as smbios.Identity. Any field may be
// empty. By default the UUID is derived from the cluster and the guest, the serial number is that UUID, and the other
// strings come from vmm/smbios.
type Identity struct {
	UUID string `json:"uuid,omitempty"`

	Manufacturer string `json:"manufacturer,omitempty"`
	Product      string `json:"product,omitempty"`
	Version      string `json:"version,omitempty"`
	Serial       string `json:"serial,omitempty"`
	SKU          string `json:"sku,omitempty"`
	Family       string `json:"family,omitempty"`

	BIOSVendor  string `json:"bios_vendor,omitempty"`
	BIOSVersion string `json:"bios_version,omitempty"`
	BIOSDate    string `json:"bios_date,omitempty"`

	BoardManufacturer string `json:"board_manufacturer,omitempty"`
	BoardProduct      string `json:"board_product,omitempty"`
	BoardVersion      string `json:"board_version,omitempty"`
	BoardSerial       string `json:"board_serial,omitempty"`
	BoardAsset        string `json:"board_asset,omitempty"`

	ChassisManufacturer string `json:"chassis_manufacturer,omitempty"`
	ChassisVersion      string `json:"chassis_version,omitempty"`
	ChassisSerial       string `json:"chassis_serial,omitempty"`
	ChassisAsset        string `json:"chassis_asset,omitempty"`
	ChassisSKU          string `json:"chassis_sku,omitempty"`
}

// IdentityField is a named reference to one field of an Identity.
type IdentityField struct {
	Name string
	Text *string
}

// Fields returns all fields except the UUID, with their user-facing names.
func (i *Identity) Fields() []IdentityField {
	return []IdentityField{
		{"manufacturer", &i.Manufacturer}, {"product", &i.Product}, {"version", &i.Version}, {"serial", &i.Serial}, {"sku", &i.SKU}, {"family", &i.Family},
		{"bios-vendor", &i.BIOSVendor}, {"bios-version", &i.BIOSVersion}, {"bios-date", &i.BIOSDate},
		{"board-manufacturer", &i.BoardManufacturer}, {"board-product", &i.BoardProduct}, {"board-version", &i.BoardVersion}, {"board-serial", &i.BoardSerial}, {"board-asset", &i.BoardAsset},
		{"chassis-manufacturer", &i.ChassisManufacturer}, {"chassis-version", &i.ChassisVersion}, {"chassis-serial", &i.ChassisSerial}, {"chassis-asset", &i.ChassisAsset}, {"chassis-sku", &i.ChassisSKU},
	}
}

// Set sets the field with the given user-facing name.
func (i *Identity) Set(name, text string) error {
	var known []string
	for _, t := range i.Fields() {
		if t.Name == name {
			*t.Text = text
			return CheckIdentityText(text)
		}
		known = append(known, t.Name)
	}
	return fmt.Errorf("%q is unknown; known are %s", name, strings.Join(known, ", "))
}

// MaxIdentityBytes is the maximum length of a field of an Identity.
const MaxIdentityBytes = 255

// checkLengths checks the field lengths, which is all that the state machine itself relies on.
func (i Identity) checkLengths() error {
	for _, t := range append(i.Fields(), IdentityField{"uuid", &i.UUID}) {
		if len(*t.Text) > MaxIdentityBytes {
			return fmt.Errorf("the identity's %s is longer than %d bytes", t.Name, MaxIdentityBytes)
		}
	}
	return nil
}

// CheckIdentityText returns an error if text is too long or not printable.
func CheckIdentityText(text string) error {
	if len(text) > MaxIdentityBytes || !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return fmt.Errorf("give at most %d bytes of printable text", MaxIdentityBytes)
	}
	return nil
}

var uuidSyntax = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// CheckUUID returns an error if uuid is malformed.
func CheckUUID(uuid string) error {
	if !uuidSyntax.MatchString(uuid) {
		return errors.New("give a UUID like 5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10")
	}
	return nil
}

// check validates all fields.
func (i Identity) check() (errs []error) {
	if i.UUID != "" {
		if err := CheckUUID(i.UUID); err != nil {
			errs = append(errs, fmt.Errorf("identity: uuid = %q: %w", i.UUID, err))
		}
	}
	for _, t := range i.Fields() {
		if err := CheckIdentityText(*t.Text); err != nil {
			errs = append(errs, fmt.Errorf("identity: %s = %q: %w", t.Name, *t.Text, err))
		}
	}
	return errs
}
