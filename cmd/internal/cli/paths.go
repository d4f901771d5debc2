package cli

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
)

// urlScheme matches the start of a URL. A single letter is a Windows drive.
var urlScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]+://`)

// ExpandLocalPath is ExpandPath for a setting that cannot upload or download. The file system would take s3://bucket
// for a directory named "s3:", so a URL is refused, unless it names a local file.
func (p *Program) ExpandLocalPath(path string) (string, error) {
	path, err := p.ExpandPath(path)
	scheme := urlScheme.FindString(path)
	switch {
	case err != nil || scheme == "":
		return path, err
	case Exists(path):
		return "", fmt.Errorf("a local path is required, not a URL; ./%s exists on this machine, so name that if you mean it",
			filepath.Clean(path))
	case strings.HasPrefix(path, "file:///") && LocalPath(path) != path:
		return LocalPath(path), nil
	case InBucket(path):
		return "", errors.New("a local path is required, not an s3:// URL; a server uploads backups with --backup-to")
	}
	return "", urlAsPathError{scheme}
}

// A urlAsPathError refuses a URL in place of a path.
type urlAsPathError struct{ scheme string }

func (e urlAsPathError) Error() string { return "a local path is required, not a " + e.scheme + " URL" }

// WithoutURL removes from a flag's error the URL that was given in place of a path. A URL can be a secret, as a webhook's is.
func WithoutURL(err error) error {
	invalid, isOfFlag := errors.AsType[*pflag.InvalidValueError](err)
	refusal, isURL := errors.AsType[urlAsPathError](err)
	if !isOfFlag || !isURL {
		return err
	}
	return fmt.Errorf("--%s: %w", invalid.GetFlag().Name, refusal)
}

// ExpandPath replaces a leading ~, ~USER or $HOME with the home directory. No shell does that for a configuration file,
// an environment file or --flag=~/path.
//
// Earlier releases took such a path literally, so data may be in a directory named ~. That directory stays in use:
// switching to the home directory would start an empty server.
func (p *Program) ExpandPath(path string) (string, error) {
	if strings.HasPrefix(path, "file://") {
		return p.expandFileURL(path)
	}
	first, rest, nested := strings.Cut(filepath.ToSlash(path), "/")
	if !namesHome(first) {
		return path, nil
	}
	home, err := p.HomeDirectory(first)
	expanded := filepath.Join(home, rest)
	literal := "./" + path
	looksLikeFileName := !nested && first != "~" && strings.HasPrefix(first, "~")
	switch {
	case err != nil && (Exists(literal) || looksLikeFileName):
		return literal, nil // a file name such as ~draft.json
	case err != nil:
		return "", fmt.Errorf("expand %s: %w; use an absolute path", path, err)
	case !Exists(literal):
		return expanded, nil
	case Exists(expanded):
		return "", fmt.Errorf("%s is ambiguous: both %s and %s exist; name one of them", path, expanded, literal)
	}
	fmt.Fprintln(p.Stderr, render.Sanitize(fmt.Sprintf(
		"warning: using the existing %s in the working directory; move it to %s to use the home directory", literal, expanded)))
	return literal, nil
}

// expandFileURL expands the home directory in file://~/path, and returns any other value unchanged.
func (p *Program) expandFileURL(s string) (string, error) {
	path, isFile := strings.CutPrefix(s, "file://")
	first, rest, _ := strings.Cut(path, "/")
	if !isFile || !namesHome(first) {
		return s, nil
	}
	home, err := p.HomeDirectory(first)
	if err != nil {
		return "", fmt.Errorf("expand %s: %w; use an absolute path", s, err)
	}
	return strings.TrimSuffix(FileURL(home), "/") + "/" + rest, nil
}

// FileURL returns the URL of an absolute path.
func FileURL(path string) string {
	return (&url.URL{Scheme: "file", Path: filepath.ToSlash(path)}).String()
}

func namesHome(element string) bool {
	return strings.HasPrefix(element, "~") || element == "$HOME" || element == "${HOME}"
}

// HomeDirectory resolves a path element for which namesHome is true.
func (p *Program) HomeDirectory(element string) (string, error) {
	lookup := user.Current
	if name, ok := strings.CutPrefix(element, "~"); ok && name != "" {
		lookup = func() (*user.User, error) { return user.Lookup(name) }
	} else if home := p.Getenv("HOME"); home != "" {
		return home, nil
	}
	u, err := lookup()
	if err != nil {
		return "", err
	}
	if u.HomeDir == "" {
		return "", fmt.Errorf("user %s has no home directory", u.Username)
	}
	return u.HomeDir, nil
}

// Exists reports whether a path exists.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// IsDirectory reports whether a path is a directory.
func IsDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// InBucket reports whether an argument names a bucket, or a backup in one.
func InBucket(arg string) bool { return strings.HasPrefix(arg, "s3://") }

// LocalPath returns the path that file:///path names, and any other value unchanged.
func LocalPath(arg string) string {
	if u, err := url.Parse(arg); err == nil && u.Scheme == "file" {
		return u.Path
	}
	return arg
}
