package names

import "strings"

var image = rule{
	what: "an image's name", form: "use letters, digits and . _ - +, beginning with a letter or digit", maxBytes: 128,
	allowed: func(r rune) bool { return lower(r) || r >= 'A' && r <= 'Z' || strings.ContainsRune("._-+", r) }, example: "debian-12.iso",
}

// Image checks the name of an image in the library.
func Image(name string) error {
	if strings.IndexAny(name, "._-+") == 0 {
		return image.refuse(name, "it begins with "+describeRune(rune(name[0])))
	}
	return image.check(name)
}
