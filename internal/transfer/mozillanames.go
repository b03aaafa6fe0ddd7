package transfer

import (
	"encoding/json"
	"path/filepath"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// If a folder's name is too long or invalid as a file name, Thunderbird uses another name for its
// file. mozillaHash matches the end of such a file name.
var mozillaHash = lazy.Regexp("[0-9a-f]{8}$")

// mozillaNames returns the names of folders that Thunderbird does not use as file names. The keys
// are the paths of the mbox files. The names are in the Thunderbird profile at path, or in the
// profile that contains path.
func (root sourceRoot) mozillaNames(path string) map[string]string {
	names := make(map[string]string)
	text, err := root.readFile(filepath.Join(path, "folderCache.json"))
	for err != nil {
		parent := filepath.Dir(path)
		if parent == path {
			return names
		}
		path = parent
		text, err = root.readFile(filepath.Join(path, "folderCache.json"))
	}
	var folders map[string]struct {
		Name string `json:"folderName"`
	}
	if json.Unmarshal(text, &folders) != nil {
		return names // folders then have the names of their files
	}
	for index, f := range folders {
		// The profile may have been copied from another place or operating system.
		index = strings.ReplaceAll(strings.TrimSuffix(index, ".msf"), `\`, "/")
		for _, kind := range []string{"/Mail/", "/ImapMail/"} {
			if i := strings.LastIndex(index, kind); i >= 0 && mozillaHash().MatchString(index) && f.Name != "" {
				names[filepath.Join(path, index[i:])] = f.Name
			}
		}
	}
	return names
}

// shownName returns the name that Thunderbird shows for the folder with the mbox file at path.
func (t *tree) shownName(path string) string {
	if name := t.names[path]; name != "" {
		return name
	}
	return filepath.Base(path)
}
