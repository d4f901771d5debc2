package secretguard

// A password has no format, so only its name reveals it: "Passwort: x7kQ9vT2". This file has that name in other
// languages than English.

import "strings"

// ending hashes the last two bytes of a text, ignoring the case of ASCII. For most texts, no name has that hash.
func ending(text string) byte { return (text[len(text)-2]|0x20)*31 + (text[len(text)-1] | 0x20) }

// translations returns the names by their ending, in either case.
func translations() (byEnding [256][]string) {
	for _, name := range []string{
		"passwort", "kennwort", "wachtwoord", "lösenord", "passord", "adgangskode", "salasana", "mot de passe", "mot_de_passe", "motdepasse",
		"contraseña", "contrasena", "senha", "palavra-passe", "parola", "parolă", "hasło", "haslo", "heslo", "jelszó", "şifre", "şifrem", "sifre",
		"kata sandi", "mật khẩu", "пароль", "κωδικός πρόσβασης", "סיסמה", "كلمة المرور", "كلمة السر", "رمز عبور", "पासवर्ड", "পাসওয়ার্ড",
		"รหัสผ่าน", "密码", "密码是", "密碼", "密碼是", "口令", "パスワード", "パスワードは", "비밀번호", "비밀번호는", "패스워드",
	} {
		lower, upper := ending(name), ending(strings.ToUpper(name))
		byEnding[lower] = append(byEnding[lower], name)
		if upper != lower {
			byEnding[upper] = append(byEnding[upper], name)
		}
	}
	return byEnding
}

// translatedName returns the name for a password with which a text ends, as it is written there, or "". A long name may
// end a compound, as in Datenbankpasswort. A short one may not, because "resenha" is no "senha".
func (s *scanner) translatedName(text string) string {
	const short = 5
	if len(text) < 2 {
		return ""
	}
	for _, name := range s.translations[ending(text)] {
		start := len(text) - len(name)
		if start < 0 || !strings.EqualFold(text[start:], name) {
			continue
		}
		insideWord := start > 0 && s.class[text[start-1]]&alnum != 0 && text[start] >= 'a'
		if len(name) > short || !insideWord {
			return text[start:]
		}
	}
	return ""
}
