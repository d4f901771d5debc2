package secretguard_test

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	secretguard "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/secret_guard"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// drawn are characters drawn by lot, for secrets that open nothing. Prefixes are joined to them when a test runs, so that scanners of
// source code keep calm.
const (
	drawn    = "Kq3vZ8mT1xWc7RbY5nHd2LpG9sJf4AeU6oVi0QyEtXkMzPwBgNrDhCuSjFlIaO3kR8vT2mQx6bYw1cZn5sLd9Hp4JgFe7AuVo0iKyMtEzXrWqBhPnGjDsCaU"
	drawnHex = "9f1c3b7ae05d8246f7b1c09e3d5a8264b09f7c1de35a86f2904b7d1c6ea83f25"
	lower    = "k3vz8mt1xwc7rby5nhd2lpg9sjf4aeu6ovi0"
)

func start(t testing.TB, config string) sdk.Plugin {
	t.Helper()
	p := secretguard.New()
	if err := p.Init(context.Background(), json.RawMessage(config)); err != nil {
		t.Fatal(err)
	}
	return p
}

// masked is what becomes of the content of a prompt.
func masked(t testing.TB, p sdk.Plugin, field, text string) string {
	t.Helper()
	call := &sdk.Call{Hook: sdk.BeforeCreateNode, Type: sdk.TypePrompt, Fields: []sdk.Field{{Name: field, Value: text}}}
	if err := p.Hook(context.Background(), call); err != nil {
		t.Fatal(err)
	}
	return call.Value(field)
}

func secrets() map[string]string {
	key := "-----BEGIN OPENSSH " + "PRIVATE KEY-----\n" + drawn[:70] + "\n" + drawn[20:] + "\n-----END OPENSSH " + "PRIVATE KEY-----"
	return map[string]string{
		"anthropic":    "sk-ant-" + "api03-" + drawn[:93] + "AA",
		"openai":       "sk-proj-" + drawn[:74] + "T3BlbkFJ" + drawn[10:84],
		"api-key":      "sk-" + drawn[:48],
		"google":       "AIza" + "Sy" + drawn[:33],
		"aws":          "AKIA" + "Q3VZT7MXWCRBY5NH",
		"github":       "ghp_" + drawn[:36],
		"gitlab":       "glpat-" + drawn[:20],
		"huggingface":  "hf_" + strings.Repeat("KqvZmTxWcRbYnHdLpG", 2)[:34],
		"groq":         "gsk_" + drawn[:52],
		"slack":        "xoxb-" + "2048113-90417726-" + drawn[:24],
		"stripe":       "sk_live_" + drawn[:24],
		"twilio":       "SK" + drawnHex[:32],
		"sendgrid":     "SG." + drawn[:22] + "." + drawn[:43],
		"npm":          "npm_" + drawn[:36],
		"digitalocean": "dop_v1_" + drawnHex,
		"jwt":          "eyJ" + "hbGciOiJIUzI1NiJ9.eyJ" + "zdWIiOiIxIn0." + drawn[:43],
		"private-key":  key,
	}
}

func TestSecretsAreMaskedWhereverTheyStand(t *testing.T) {
	p := start(t, `{}`)
	for kind, secret := range secrets() {
		mask := "[secret:" + kind + "]"
		for _, around := range []string{"%", "my key is % .", "KEY=%\nnext", "密钥是%。谢谢", `('%', 1)`, `said\n%\n`, "%.", "url?key%3D%&x=1", "\x00%\u2028"} {
			before, after, _ := strings.Cut(around, "%")
			if around == "url?key%3D%&x=1" {
				before, after = "url?key%3D", "&x=1"
			}
			if got, want := masked(t, p, "content", before+secret+after), before+mask+after; got != want {
				t.Errorf("%s: got %q, want %q", kind, got, want)
			}
		}
		arguments, err := json.Marshal(map[string]any{"command": "deploy --with\n" + secret + "\n", "n": 1})
		if err != nil {
			t.Fatal(err)
		}
		got := masked(t, p, "parameters", string(arguments))
		if want := `{"command":"deploy --with\n` + mask + `\n","n":1}`; got != want {
			t.Errorf("%s: parameters became %s, want %s", kind, got, want)
		}
	}
}

// sshKey is what ssh-keygen writes, with characters drawn by lot where the key would be: a key of so many bytes.
func sshKey(algorithm string, size int) string {
	text := func(to []byte, s string) []byte {
		return append(binary.BigEndian.AppendUint32(to, uint32(len(s))), s...)
	}
	drawnBytes := make([]byte, 3*size)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(drawnBytes)
	public := text(text(nil, algorithm), string(drawnBytes[:size]))
	private := text(append(drawnBytes[:8:8], public...), string(drawnBytes[size:]))
	b := text(text(text([]byte("openssh-key-v1\x00"), "none"), "none"), "")
	b = text(text(binary.BigEndian.AppendUint32(b, 1), string(public)), string(private))
	const width = 70
	var lines strings.Builder
	for s := base64.StdEncoding.EncodeToString(b); s != ""; s = s[min(len(s), width):] {
		lines.WriteString(s[:min(len(s), width)] + "\n")
	}
	return "-----BEGIN OPENSSH " + "PRIVATE KEY-----\n" + lines.String() + "-----END OPENSSH " + "PRIVATE KEY-----"
}

func TestKeysOfOpenSSHAreMasked(t *testing.T) {
	p := start(t, `{}`)
	for algorithm, size := range map[string]int{"ssh-ed25519": 32, "ecdsa-sha2-nistp256": 65, "ssh-rsa": 385} {
		key := sshKey(algorithm, size)
		for _, written := range []string{key, strings.ReplaceAll(key, "\n", `\n`), strings.ReplaceAll(key, "\n", "\r\n")} {
			if got, want := masked(t, p, "content", "the key:\n"+written+"\nbye"), "the key:\n[secret:private-key]\nbye"; got != want {
				t.Errorf("%s: got %q, want %q", algorithm, got, want)
			}
		}
	}
}

func TestPasswordsHoldAnyCharacter(t *testing.T) {
	p := start(t, `{}`)
	for _, c := range []struct{ text, want string }{
		{"DB_PASSWORD=x7!kQ9#vT2$mZ", "DB_PASSWORD=[secret]"},
		{"DB_PASSWORD=Tr0ub4dor&3xyz\nDEBUG=1", "DB_PASSWORD=[secret:named]\nDEBUG=1"},
		{`DB_PASSWORD=TopSecret2024!\nDEBUG=1`, `DB_PASSWORD=[secret:named]\nDEBUG=1`},
		{"DB_PASSWORD=mysecret2024", "DB_PASSWORD=[secret]"},
		{"DB_PASSWORD=correct-horse\nDEBUG=1", "DB_PASSWORD=[secret]\nDEBUG=1"},
		{"DB_PASSWORD=x7(kQ9'vT2", "DB_PASSWORD=[secret]"},
		{`{"password":"TopSecret2024!"}`, `{"password":"[secret:named]"}`},
		{`{"password":"secretsauce"}`, `{"password":"[secret]"}`},
		{`login(user="ann", password="x7!kQ9,vT2")`, `login(user="ann", password="[secret]")`},
		{`{"password": "x7!kQ9#vT2`, `{"password": "[secret]`},
		{"(password: x7!kQ9#vT2), then", "(password: [secret]), then"},
		{"密码password:x7!kQ9#vT2，谢谢", "密码password:[secret]，谢谢"},
		{"mysql://root:MyPassword1@h/x", "mysql://root:[secret]@h/x"},
		{"https://x.org/in?password=x7!kQ9vT2&user=ann", "https://x.org/in?password=[secret]&user=ann"},
		{"Server=db;Password=x7!kQ9vT2;Database=x", "Server=db;Password=[secret];Database=x"},
		{`curl -d 'password=x7!kQ9#vT2' x.org`, `curl -d 'password=[secret]' x.org`},
	} {
		if got := masked(t, p, "content", c.text); got != c.want {
			t.Errorf("%q became %q, want %q", c.text, got, c.want)
		}
		if got := masked(t, p, "content", c.want); got != c.want {
			t.Errorf("%q changed again: %q", c.want, got)
		}
	}
}

func TestPasswordsInOtherLanguages(t *testing.T) {
	p := start(t, `{}`)
	for _, around := range []string{
		"Passwort: %", "DATENBANKPASSWORT=%", "Mi contraseña: %.", "CONTRASEÑA=%", "mot de passe\u00a0: %", "minhaSenha=%", "Пароль: %", "Şifre: %",
		"我的密码是：%，谢谢", "密码：%（临时）", "パスワード：「%」です", "비밀번호: %입니다", "كلمة المرور: %", "password：%", "ｐａｓｓｗｏｒｄ＝%", `{"密码":"%"}`,
	} {
		text, want := strings.Replace(around, "%", "x7!kQ9#vT2", 1), strings.Replace(around, "%", "[secret]", 1)
		if got := masked(t, p, "content", text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
	for _, text := range []string{"Passwort: vergessen", "密码：至少8位字符", "Пароль: обязателен", "resenha: top10filmes", "contraseña = form.get(1)"} {
		if got := masked(t, p, "content", text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestWordsAboutPasswordsStay(t *testing.T) {
	p := start(t, `{}`)
	for _, text := range []string{
		`password = os.environ["DB_PASSWORD_1"]`, "password: str", "password=getpass()", "password={password}", `f"password={password1}"`, "password: required",
		"password=sha256(salt1, word)", "password=form.password1", "password: z.string().min(8),", "password:e=>e.length>8", "password: VARCHAR(255),", "password=${DB_PASSWORD_1}",
		`{"password":"your_password_here"}`, `{"password":"ChangeMe!"}`, `{"password":"string"}`, `{"password":"required|min:8"}`, `{"password":"********"}`, `{"confirm_password":"Confirm password"}`,
		`print("password:",password1)`, `"&password="+user1.word+"&x="`, "Forgot your password: https://example.org/reset1", "DB_PASSWORD=/run/secrets/db1", "postgres://user:password@localhost/x",
		"fn hash(password: &[u8]) -> String", "char *password = (char*)malloc(64);", "password = &cfg.Pass1", "WHERE password=@password1", "password=>password.length>=8",
		"'password'=>'min:8|max:20',", "#password:nth-child(2) {", "input#password:focus{color:#fff1}", `password="abc123-${1}-${2}"`, "PASSWORD=$(openssl rand 16)", "PASSWORD: Please", "PASSWORD = Whatever", "PASSWORD=ChangeMe", "DB_PASSWORD=process.env.DB_PASSWORD", "if PASSWORD==expected", "password=&user=ann1234",
	} {
		if got := masked(t, p, "content", text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestNamedSecrets(t *testing.T) {
	p := start(t, `{}`)
	for _, c := range []struct{ field, text, want string }{
		{"content", "DB_PASSWORD=hunter2horse\nDEBUG=1", "DB_PASSWORD=[secret]\nDEBUG=1"},
		{"content", "AWS_SECRET_ACCESS_KEY=" + drawn[:40], "AWS_SECRET_ACCESS_KEY=[secret:named]"},
		{"content", `client = Client(api_key="` + drawn[:24] + `")`, `client = Client(api_key="[secret:named]")`},
		{"content", "postgres://app:Tr0ub4dor&3@db:5432/x", "postgres://app:[secret]@db:5432/x"},
		{"parameters", `{"user":"ann","password":"correcthorse"}`, `{"user":"ann","password":"[secret]"}`},
		{"metadata.custom.api_key", drawn[:32], "[secret:named]"},
		{"content", "curl -H 'Authorization: Bearer " + drawn[:40] + "'", "curl -H 'Authorization: [secret:bearer]'"},
	} {
		if got := masked(t, p, c.field, c.text); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
		if got := masked(t, p, c.field, c.want); got != c.want {
			t.Errorf("what was masked changed again: %q", got)
		}
	}
}

func TestWhatIsNoSecretStays(t *testing.T) {
	p := start(t, `{}`)
	for _, text := range []string{
		"AKIAIOSFODNN7EXAMPLE", "sk-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", "sk-your-api-key-goes-here-please-replace", "ghp_abcdefghijklmnopqrstuvwxyz0123456789",
		"sk-estimator-doc-link-fitted-estimator", "commit " + drawnHex[:40], "sha256:" + drawnHex, "0190f3c2-7b1a-7c2d-9e8f-0123456789ab", "task-" + lower,
		`password = os.environ["DB_PASSWORD1"]`, "api_key=settings.OPENAI_API_KEY", "password: str = None", "https://example.com:8080/a@b", "git@github.com:a/b.git",
		"-----BEGIN PRIVATE KEY-----\n...\n-----END PRIVATE KEY-----", "-----BEGIN CERTIFICATE-----\n" + drawn, `{"password": {"type": "string"}}`,
		`{"type":"password","token":"next"}`, `{"access_token":"abc","insurance_type":1}`, "Basic understanding of 3 things", "",
	} {
		if got := masked(t, p, "content", text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestRefusalsNeverRepeatTheSecret(t *testing.T) {
	p := start(t, `{"action":"refuse"}`)
	for kind, secret := range secrets() {
		for _, f := range []sdk.Field{{Name: "content", Value: "x " + secret}, {Name: "metadata.custom." + secret, Value: "x"}} {
			call := &sdk.Call{Hook: sdk.BeforeCreateNode, Type: sdk.TypePrompt, Fields: []sdk.Field{f}}
			err := p.Hook(context.Background(), call)
			var refusal *sdk.Refusal
			if !errors.As(err, &refusal) {
				t.Errorf("%s in %.20s: got %v, want a refusal", kind, f.Name, err)
			} else if strings.Contains(refusal.Error(), secret[10:]) || len(call.Changes()) > 0 {
				t.Errorf("%s: %v, and %d changes", kind, refusal, len(call.Changes()))
			}
		}
	}
	if err := p.Hook(context.Background(), &sdk.Call{Fields: []sdk.Field{{Name: "id", Value: "AKIA" + "Q3VZT7MXWCRBY5NH", Fixed: true}, {Name: "content", Value: "hi"}}}); err != nil {
		t.Error(err)
	}
}

func TestIDsWithSecretsAreRefused(t *testing.T) {
	p := start(t, `{}`)
	token := secrets()["github"]
	err := p.Hook(context.Background(), &sdk.Call{Hook: sdk.BeforeCreateNode, Type: sdk.TypePrompt, ID: token})
	var refusal *sdk.Refusal
	if !errors.As(err, &refusal) || refusal.Field != "id" || strings.Contains(refusal.Error(), token[4:]) {
		t.Errorf("got %v, want a refusal of the id that does not repeat it", err)
	}
	for _, call := range []*sdk.Call{
		{Hook: sdk.BeforeCreateNode, ID: "0190f3c2-7b1a-7c2d-9e8f-0123456789ab"}, {Hook: sdk.BeforeCreateNode, ID: "msg_01" + drawn[:22]},
		{Hook: sdk.BeforeUpdateNode, ID: token}, // it is there already, and may be mended
	} {
		if err := p.Hook(context.Background(), call); err != nil {
			t.Errorf("%s %.8s: %v", call.Hook, call.ID, err)
		}
	}
}

func TestConfiguration(t *testing.T) {
	own := `{"formats":[{"kind":"acme","prefix":"acme_","min":20,"max":20}],"ignore":["jwt"],"named":false}`
	p := start(t, own)
	jwt := secrets()["jwt"]
	text := "acme_" + drawn[:20] + " " + jwt + " password=hunter2horse"
	if got, want := masked(t, p, "content", text), "[secret:acme] "+jwt+" password=hunter2horse"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, bad := range []string{`{"action":"delete"}`, `{"acton":"mask"}`, `{"formats":[{"kind":"x","prefix":"","min":20,"max":20}]}`, `[]`} {
		if secretguard.New().Init(context.Background(), json.RawMessage(bad)) == nil {
			t.Errorf("%s was taken", bad)
		}
	}
}

func FuzzMask(f *testing.F) {
	for _, s := range secrets() {
		f.Add("x " + s + " y")
		f.Add(`{"password":"` + s + `"}`)
	}
	p := start(f, `{}`)
	f.Fuzz(func(t *testing.T, text string) {
		got := masked(t, p, "content", text)
		if len(got) > len(text)+2*strings.Count(text, "\\") && !json.Valid([]byte(text)) {
			t.Errorf("%q grew to %q", text, got)
		}
		if json.Valid([]byte(text)) && strings.ContainsAny(text, `{["`) && !json.Valid([]byte(got)) {
			t.Errorf("%q is JSON no more: %q", text, got)
		}
	})
}

func BenchmarkPrompt(b *testing.B) {
	p := start(b, `{}`)
	text := strings.Repeat("Please look at the failing build (run #4821) and tell me: why does step \"test\" time out after 10 min?\n", 11)[:1024]
	b.ReportAllocs()
	for b.Loop() {
		if masked(b, p, "content", text) != text {
			b.Fatal("a prompt changed")
		}
	}
}
