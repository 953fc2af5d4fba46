package config

import (
	"os"
	"strings"
)

// mode returns the value of a key that is a switch, in lower case, with "yes" and "no" spelled "true" and "false".
func (s Settings) mode(name string) string {
	word, _ := s.one(name)
	switch word = strings.ToLower(word); word {
	case "yes":
		return "true"
	case "no":
		return "false"
	}
	return word
}

// checkSpelling refuses names of new directories that were probably meant otherwise, since data would land on the wrong disk.
// A directory that exists keeps working under any name, and a leading "./" or "/./" says that a name is meant as it stands.
func checkSpelling(_ *Config, s Settings) error {
	for _, key := range [...]string{KeyData, KeyMount, KeyCertDir} {
		for _, value := range s.list(key) {
			dir := value
			if key == KeyData {
				dir = strings.TrimPrefix(strings.TrimPrefix(dir, "mdt="), "ost=")
			}
			var advice string
			switch {
			case strings.HasPrefix(strings.TrimPrefix(dir, "/"), "./"):
				continue
			case strings.HasPrefix(dir, "~"):
				advice = "only a shell expands '~'; write the whole path"
			case key == KeyData && looksLikeList(dir):
				advice = "this would be one directory with a comma in its name; repeat --data, or write data: [" + value + "]"
			default:
				continue
			}
			if _, err := os.Lstat(dir); err != nil {
				return invalidf("%s: %q: %s", s.origin(key), value, advice)
			}
		}
	}
	return nil
}

func looksLikeList(dir string) bool {
	for _, separator := range [...]string{", ", ",/", ",mdt=", ",ost="} {
		if strings.Contains(dir, separator) {
			return true
		}
	}
	return false
}
