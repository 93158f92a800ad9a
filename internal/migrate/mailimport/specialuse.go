package mailimport

import (
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"pillarbox/internal/core/maildir"
)

// folderUse is a special-use attribute of RFC 6154.
type folderUse string

const (
	sentUse    folderUse = `\Sent`
	draftsUse  folderUse = `\Drafts`
	trashUse   folderUse = `\Trash`
	junkUse    folderUse = `\Junk`
	archiveUse folderUse = `\Archive`
)

// usualNames has the names that mail programs give to the folder for each use. The first is the default.
var usualNames = map[folderUse][]string{
	sentUse: {
		"Sent", "Sent Items", "Sent Messages", "Sent Mail", "sent-mail", "Gesendet", "Gesendete Elemente", "Gesendete Objekte", "Envoyés", "Éléments envoyés",
		"Enviados", "Elementos enviados", "Posta inviata", "Verzonden items", "Itens Enviados",
	},
	draftsUse: {"Drafts", "Entwürfe", "Brouillons", "Borradores", "Bozze", "Concepten", "Rascunhos"},
	trashUse: {
		"Trash", "Deleted Items", "Deleted Messages", "Papierkorb", "Gelöschte Elemente", "Gelöschte Objekte", "Corbeille", "Éléments supprimés",
		"Papelera", "Elementos eliminados", "Cestino", "Posta eliminata", "Prullenbak", "Verwijderde items", "Itens Excluídos",
	},
	junkUse: {
		"Junk", "Spam", "Junk Email", "Junk E-mail", "Junk-E-Mail", "Courrier indésirable", "Correo no deseado", "Posta indesiderata",
		"Ongewenste e-mail", "Lixo Eletrônico",
	},
	archiveUse: {"Archive", "Archives", "Archiv", "Archivo", "Archivio", "Archief", "Arquivo Morto"},
}

// useOf returns the use of a folder at the top of an export, or "".
func useOf(name string) folderUse {
	if decoded, ok := maildir.DecodeName(name); ok {
		name = decoded
	}
	name = norm.NFC.String(name)
	for use, names := range usualNames {
		if slices.ContainsFunc(names, func(usual string) bool { return strings.EqualFold(usual, name) }) {
			return use
		}
	}
	return ""
}

// specialFolders has the levels of the mail server's folder for each use. It is empty if no server was asked.
type specialFolders map[folderUse][]string

// dir returns the Maildir++ directory for a use.
func (s specialFolders) dir(use folderUse) string {
	if s[use] == nil {
		return folderDir(usualNames[use][:1])
	}
	return folderDir(s[use])
}

// renames has the new levels for some folders at the top of an export, by their Maildir++ directory.
type renames map[string][]string

// renamesFor picks at most one of an export's folders for each use, so that folders which the user has kept apart stay apart.
func (s specialFolders) renamesFor(folders []folder) renames {
	picked, taken := renames{}, map[string]bool{}
	for _, f := range folders {
		taken[folderDir(f.levels)] = true
	}
	for _, f := range folders {
		levels := s[useOf(f.levels[0])]
		if levels == nil || taken[folderDir(levels)] {
			continue
		}
		picked[folderDir(f.levels[:1])], taken[folderDir(levels)] = levels, true
	}
	return picked
}

// apply also moves the subfolders of a renamed folder.
func (r renames) apply(levels []string) []string {
	if top := r[folderDir(levels[:1])]; top != nil {
		return slices.Concat(top, levels[1:])
	}
	return levels
}
