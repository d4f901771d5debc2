package shelf

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

func openAt(t *testing.T, root string, now time.Time) *Shelf {
	t.Helper()
	s, err := Open(root, now)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func put(s *Shelf, name, record, body string) error {
	d, err := s.Draft()
	if err != nil {
		return err
	}
	_, err = io.WriteString(d, body)
	if err == nil {
		err = d.Put(name, []byte(record))
	}
	return errors.Join(err, d.Close())
}

func read(t *testing.T, s *Shelf, name string) (record, body string) {
	t.Helper()
	r, err := s.Record(name)
	if err != nil {
		t.Fatal(err)
	}
	f, err := s.Body(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return string(r), string(b)
}

func names(t *testing.T, s *Shelf, after string) []string {
	t.Helper()
	var all []string
	for name, err := range s.Names(after) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, name)
	}
	return all
}

var unusualNames = []string{
	"a", "A", "0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11.42", "../../escape", "/etc/passwd", "..", ".", "a/b", "a.", "é\x00\n", "=a", "con", strings.Repeat("W", MaxName),
	strings.Repeat("w", MaxName),
}

func TestEveryNameIsAThingOfItsOwnInTheFolder(t *testing.T) {
	outside := t.TempDir()
	root := filepath.Join(outside, "a", "shelf")
	s := openAt(t, root, time.Now())
	for _, name := range unusualNames {
		if err := put(s, name, "record "+name, "body "+name); err != nil {
			t.Fatalf("%q: %v", name, err)
		}
	}
	s = openAt(t, root, time.Now())
	all := names(t, s, "")
	if len(all) != len(unusualNames) {
		t.Errorf("%d names are %q", len(unusualNames), all)
	}
	for _, name := range unusualNames {
		if record, body := read(t, s, name); record != "record "+name || body != "body "+name || !slices.Contains(all, name) {
			t.Errorf("%q holds %q and %q", name, record, body)
		}
	}
	for i, name := range all {
		if rest := names(t, s, name); !slices.Equal(rest, all[i+1:]) {
			t.Errorf("after %q come %q, want %q", name, rest, all[i+1:])
		}
	}
	for _, name := range []string{"", strings.Repeat("a", MaxName+1)} {
		if err := put(s, name, "", ""); !errors.Is(err, ErrName) {
			t.Errorf("%q: %v", name, err)
		}
	}
	if entries, err := os.ReadDir(outside); err != nil || len(entries) != 1 {
		t.Errorf("%v lie outside, %v", entries, err)
	}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s is %v: others may look into it", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestTheFirstOfANameStays(t *testing.T) {
	s := openAt(t, t.TempDir(), time.Now())
	var all sync.WaitGroup
	results := make([]error, 8)
	for i := range results {
		all.Go(func() { results[i] = put(s, "x", fmt.Sprint(i), fmt.Sprint(i)) })
	}
	all.Wait()
	won := -1
	for i, err := range results {
		switch {
		case err == nil && won < 0:
			won = i
		case !errors.Is(err, fs.ErrExist):
			t.Errorf("%d: %v", i, err)
		}
	}
	if record, body := read(t, s, "x"); record != fmt.Sprint(won) || body != record {
		t.Errorf("%d was taken, %s and %s are there", won, record, body)
	}
	if err := s.SetRecord("x", []byte("new")); err != nil {
		t.Fatal(err)
	}
	if record, body := read(t, s, "x"); record != "new" || body != fmt.Sprint(won) {
		t.Errorf("replaced, it holds %s and %s", record, body)
	}
	if err := s.SetRecord("y", nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a record without a thing: %v", err)
	}
}

func TestWhatIsRemovedIsGone(t *testing.T) {
	root := t.TempDir()
	s := openAt(t, root, time.Now())
	for _, body := range []string{"one", "two"} {
		if err := put(s, "x", "", body); err != nil {
			t.Fatal(err)
		}
		if _, got := read(t, s, "x"); got != body {
			t.Errorf("got %s, want %s", got, body)
		}
		if err := s.Remove("x"); err != nil {
			t.Fatal(err)
		}
	}
	_, err := s.Record("x")
	for _, err := range []error{err, s.Remove("x")} {
		if !errors.Is(err, fs.ErrNotExist) {
			t.Error(err)
		}
	}
	if all, left := names(t, s, ""), leftovers(t, s); len(all) > 0 || len(left) > 0 {
		t.Errorf("left are %q and %v", all, left)
	}
}

func leftovers(t *testing.T, s *Shelf) []fs.DirEntry {
	t.Helper()
	left, err := os.ReadDir(s.incomingDir())
	if err != nil {
		t.Fatal(err)
	}
	return left
}

// An incomplete write is deleted only when it is stale. The files of a removed item are deleted at once.
func TestWhatNeverBecameWholeGoes(t *testing.T) {
	root := t.TempDir()
	s := openAt(t, root, time.Now())
	d, err := s.Draft()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(s.incomingDir(), removedPrefix+"1"), 0o700); err != nil {
		t.Fatal(err)
	}
	openAt(t, root, time.Now())
	if left := leftovers(t, s); len(left) != 1 {
		t.Errorf("left are %v", left)
	}
	openAt(t, root, time.Now().Add(2*staleAfter))
	if left := leftovers(t, s); len(left) != 0 {
		t.Errorf("left are %v", left)
	}
	if err := d.Put("x", nil); err == nil {
		t.Error("what was removed meanwhile is taken")
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}

func TestARemovalSucceedsWhileAnotherProcessOpensTheShelf(t *testing.T) {
	root := t.TempDir()
	s := openAt(t, root, time.Now())
	var cleaning sync.WaitGroup
	defer cleaning.Wait()
	done := make(chan struct{})
	defer close(done)
	cleaning.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				_ = s.cleanIncoming(func(fs.FileInfo) bool { return false }) // as Open does; only the removals are checked
			}
		}
	})
	for range 200 {
		if err := errors.Join(put(s, "item", "record", "body"), s.Remove("item")); err != nil {
			t.Fatal(err)
		}
	}
}

func TestARemovalThatKeepsFailingReturnsTheSameError(t *testing.T) {
	s := openAt(t, t.TempDir(), time.Now())
	if err := errors.Join(put(s, "a", "record", "body"), os.Remove(s.incomingDir()), os.WriteFile(s.incomingDir(), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	first := s.Remove("a")
	second := s.Remove("a")
	if first == nil || second == nil || first.Error() != second.Error() {
		t.Errorf("got %v, then %v", first, second)
	}
}

func TestAnItemIsRemovedAfterTheEmptyDirectoriesWereDeleted(t *testing.T) {
	s := openAt(t, t.TempDir(), time.Now())
	if err := errors.Join(put(s, "a", "record", "body"), os.Remove(s.incomingDir())); err != nil {
		t.Fatal(err)
	}
	if err := s.Remove("a"); err != nil {
		t.Errorf("remove: %v", err)
	}
	if _, err := s.Record("a"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the item is still there: %v", err)
	}
}
