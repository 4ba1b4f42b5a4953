package raftstate

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Identity is what the guest's machine says of itself in its SMBIOS tables. Each text may be empty: then the machine has a UUID that follows from
// cluster and guest, this UUID as its serial number, and the texts of vmm/smbios. The fields are those of smbios.Identity.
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

// IdentityText is one text of an Identity by its name.
type IdentityText struct {
	Name string
	Text *string
}

// Texts are all texts but the UUID, by the names that people give them.
func (i *Identity) Texts() []IdentityText {
	return []IdentityText{
		{"manufacturer", &i.Manufacturer}, {"product", &i.Product}, {"version", &i.Version}, {"serial", &i.Serial}, {"sku", &i.SKU}, {"family", &i.Family},
		{"bios-vendor", &i.BIOSVendor}, {"bios-version", &i.BIOSVersion}, {"bios-date", &i.BIOSDate},
		{"board-manufacturer", &i.BoardManufacturer}, {"board-product", &i.BoardProduct}, {"board-version", &i.BoardVersion}, {"board-serial", &i.BoardSerial}, {"board-asset", &i.BoardAsset},
		{"chassis-manufacturer", &i.ChassisManufacturer}, {"chassis-version", &i.ChassisVersion}, {"chassis-serial", &i.ChassisSerial}, {"chassis-asset", &i.ChassisAsset}, {"chassis-sku", &i.ChassisSKU},
	}
}

// Set sets the text of a name.
func (i *Identity) Set(name, text string) error {
	var known []string
	for _, t := range i.Texts() {
		if t.Name == name {
			*t.Text = text
			return CheckIdentityText(text)
		}
		known = append(known, t.Name)
	}
	return fmt.Errorf("%q is unknown; known are %s", name, strings.Join(known, ", "))
}

// MaxIdentityBytes bounds a text of an Identity.
const MaxIdentityBytes = 255

// size is what the state machine itself relies on.
func (i Identity) size() error {
	for _, t := range append(i.Texts(), IdentityText{"uuid", &i.UUID}) {
		if len(*t.Text) > MaxIdentityBytes {
			return fmt.Errorf("the identity's %s is longer than %d bytes", t.Name, MaxIdentityBytes)
		}
	}
	return nil
}

// CheckIdentityText says what is wrong with a text that a machine is to say of itself.
func CheckIdentityText(text string) error {
	if len(text) > MaxIdentityBytes || !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return fmt.Errorf("give at most %d bytes of printable text", MaxIdentityBytes)
	}
	return nil
}

var uuidSyntax = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// CheckUUID says what is wrong with a machine's UUID that is given.
func CheckUUID(uuid string) error {
	if !uuidSyntax.MatchString(uuid) {
		return errors.New("give a UUID like 5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10")
	}
	return nil
}

// check says what is wrong with the whole.
func (i Identity) check() (errs []error) {
	if i.UUID != "" {
		if err := CheckUUID(i.UUID); err != nil {
			errs = append(errs, fmt.Errorf("identity: uuid = %q: %w", i.UUID, err))
		}
	}
	for _, t := range i.Texts() {
		if err := CheckIdentityText(*t.Text); err != nil {
			errs = append(errs, fmt.Errorf("identity: %s = %q: %w", t.Name, *t.Text, err))
		}
	}
	return errs
}
