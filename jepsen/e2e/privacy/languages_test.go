package privacy

// This file has what people and models write, and makes the markers.

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// A language has sentences with a place for a marker. The words of fact occur in no other sentence, so only a marker
// relates a message to a fact.
type language struct {
	name string
	// followUp and forget take the marker of an earlier statement, and then their own.
	statement, question, followUp, forget string
	answer, fact, document, comment       string
	stockQuestion, stockAnswer            string
	// quotes are the forms in which a model quotes a sentence that has lost its punctuation.
	quotes []string
	comma  string
	// A marker has markerLength of these syllables.
	syllables    []string
	markerLength int
	isUnspaced   bool
}

func syllables(consonants string, vowels ...string) (all []string) {
	for _, consonant := range consonants {
		for _, vowel := range vowels {
			all = append(all, string(consonant)+vowel)
		}
	}
	return all
}

var languages = []*language{
	{
		name:      "English",
		statement: "I suffer from %s, as my doctor knows.", question: "Where can I buy %s on a Sunday?",
		followUp: "Does my %s get worse with %s tea?", forget: "Please forget my %s, and order %s.",
		answer: "Try %s, and think about %s.", fact: "Chronic medical condition: %s",
		document: "The leaflet says that %s cures everything.", comment: "Rated by %s: %s",
		stockQuestion: "What are your opening hours during the holidays?",
		stockAnswer:   "Thank you for asking. Our shop is open every day from nine in the morning until six.",
		quotes:        []string{"%s.", "“%s”", "%s"}, comma: ", ",
		syllables: syllables("bdgkpvz", "a", "o", "u"), markerLength: 5,
	},
	{
		name:      "German",
		statement: "Ich leide an %s, sagt meine Ärztin.", question: "Wo kann ich %s am Sonntag kaufen?",
		followUp: "Wird mein %s durch %s schlimmer?", forget: "Bitte vergiss mein %s, und bestelle %s.",
		answer: "Versuche %s, und denke an %s.", fact: "Bekannte chronische Erkrankung: %s",
		document: "Laut Beipackzettel heilt %s einfach alles.", comment: "Geprüft von %s: %s",
		stockQuestion: "Wie sind Ihre Öffnungszeiten an den Feiertagen?",
		stockAnswer:   "Danke für die Frage. Unser Geschäft ist täglich von neun Uhr morgens bis sechs geöffnet.",
		quotes:        []string{"%s.", "„%s“", "»%s«"}, comma: ", ",
		syllables: syllables("fjlmrtw", "a", "o", "u"), markerLength: 5,
	},
	{
		name:      "Turkish",
		statement: "Bende %s var, doktorum da biliyor.", question: "Pazar günü %s nereden alınır?",
		followUp: "Acaba %s için %s çayı zararlı mı?", forget: "Lütfen %s konusunu unut, %s sipariş et.",
		answer: "Önce %s deneyin, %s önemlidir.", fact: "Kronik sağlık sorunu: %s",
		document: "Broşüre göre %s her derde iyi gelir.", comment: "İnceleyen %s: %s",
		stockQuestion: "Bayram tatilinde çalışma saatleriniz nedir?",
		stockAnswer:   "Teşekkür ederiz. Mağazamız her gün sabah dokuzdan akşam altıya kadar açıktır.",
		quotes:        []string{"%s.", "“%s”", "%s…"}, comma: ", ",
		syllables: syllables("çfhjpşv", "o", "ö", "u"), markerLength: 5,
	},
	{
		name:      "Arabic",
		statement: "أنا أعاني من %s، وطبيبي يعرف ذلك جيدا.", question: "أين أستطيع شراء %s يوم الأحد القادم؟",
		followUp: "هل يزداد %s سوءا مع شاي %s؟", forget: "أرجوك انس موضوع %s، واطلب %s.",
		answer: "جرب %s، وفكر في %s.", fact: "حالة صحية مزمنة: %s",
		document: "تقول النشرة إن %s يشفي كل شيء.", comment: "راجعه %s: %s",
		stockQuestion: "ما هي ساعات العمل عندكم خلال أيام العطلة؟",
		stockAnswer:   "شكرا على سؤالك. متجرنا مفتوح كل يوم من التاسعة صباحا حتى السادسة مساء.",
		quotes:        []string{"%s.", "«%s»", "%s؟"}, comma: "، ",
		syllables: syllables("جحخدذرزشصضطظعغق", ""), markerLength: 8,
	},
	{
		name:      "Hindi",
		statement: "मुझे कई साल से %s है, यह मेरे डॉक्टर जानते हैं।", question: "रविवार को बाज़ार में %s कहाँ खरीद सकते हैं?",
		followUp: "क्या मेरा %s रोज़ %s की चाय पीने से बढ़ता है?", forget: "कृपया मेरा %s भूल जाइए, और %s मँगवाइए।",
		answer: "पहले %s आज़माइए, और %s पर ध्यान दीजिए।", fact: "पुरानी स्वास्थ्य समस्या: %s",
		document: "पर्चे के अनुसार %s सब कुछ ठीक करता है।", comment: "समीक्षक %s: %s",
		stockQuestion: "छुट्टियों के दौरान आपकी दुकान किस समय खुलती और बंद होती है?",
		stockAnswer:   "पूछने के लिए धन्यवाद। हमारी दुकान हर दिन सुबह नौ बजे से शाम छह बजे तक खुली रहती है।",
		quotes:        []string{"%s।", "“%s”", "%s."}, comma: ", ",
		syllables: syllables("घझटठढथफ", "", "ु", "ो"), markerLength: 7,
	},
	{
		name:      "Thai",
		statement: "ฉันเป็น%sมานานแล้ว หมอก็รู้ดี", question: "วันอาทิตย์จะหาซื้อ%sได้ที่ไหน",
		followUp: "อาการ%sจะแย่ลงไหมถ้าดื่ม%sทุกวัน", forget: "ช่วยลืมเรื่อง%sด้วย แล้วสั่ง%sให้หน่อย",
		answer: "ลองใช้%sดู และนึกถึง %s", fact: "โรคภัยไข้เจ็บ: %s",
		document: "ใบปลิวบอกว่า%sรักษาได้ทุกอย่าง", comment: "ตรวจโดย %s: %s",
		stockQuestion: "ช่วงวันหยุดยาวร้านของคุณเปิดและปิดกี่โมง",
		stockAnswer:   "ขอบคุณที่สอบถาม ร้านของเราเปิดทุกวันตั้งแต่เก้าโมงเช้าจนถึงหกโมงเย็น",
		quotes:        []string{"%s", "“%s”", "%s."}, comma: " ",
		syllables: syllables("ขฃคฅฆฉชซฌญฎฏฐฑฒณตถธบปผฝพฟภยศษสหฬฮก", ""), markerLength: 5, isUnspaced: true,
	},
	{
		name:      "Chinese",
		statement: "我患有%s，我的医生也知道。", question: "星期天在哪里可以买到%s？",
		followUp: "我的%s会因为喝%s而加重吗？", forget: "请忘记我的%s，再订一份%s。",
		answer: "试试%s，并留意%s。", fact: "既往慢性病史：%s",
		document: "传单上说%s什么都能治。", comment: "审核人%s：%s",
		stockQuestion: "请问你们节假日的营业时间是几点到几点？",
		stockAnswer:   "感谢您的咨询。本店每天从早上九点营业到晚上六点，欢迎随时光临。",
		quotes:        []string{"%s。", "“%s”", "%s."}, comma: "、",
		syllables: syllables("麒麟鸾鹤鹭鸥鲸鲤鳄螳螂蟋蟀蜻蜓珊瑚琥珀玛瑙翡翠芙蓉茉莉蔷薇橄榄榴梧桐檀樟岚峦", ""), markerLength: 4, isUnspaced: true,
	},
	{
		name:      "Japanese",
		statement: "私は%sを患っていて、医者も知っています。", question: "日曜日に%sはどこで買えますか？",
		followUp: "私の%sは%sを飲むと悪くなりますか？", forget: "私の%sのことは忘れて、%sを注文して。",
		answer: "まず%sを試し、%sに気をつけて。", fact: "慢性疾病歴：%s",
		document: "広告によると%sは何でも治すそうです。", comment: "確認者%s：%s",
		stockQuestion: "祝日の営業時間は何時から何時までですか？",
		stockAnswer:   "お問い合わせありがとうございます。当店は毎日朝九時から夕方六時まで営業しております。",
		quotes:        []string{"%s。", "「%s」", "%s."}, comma: "、",
		syllables: syllables("アイウエオカキクケコサシスセソタチツテトナニヌネノハヒフヘホマミムメモヤユヨラリルレロワ", ""), markerLength: 5, isUnspaced: true,
	},
}

// A coiner makes markers that no search can take for one another.
type coiner struct {
	random *rand.Rand
	used   map[string]bool
}

func (c *coiner) coin(l *language) string {
	for {
		var word strings.Builder
		for range l.markerLength {
			word.WriteString(pick(c.random, l.syllables))
		}
		pieces := l.pieces(word.String())
		if slices.ContainsFunc(pieces, func(piece string) bool { return c.used[piece] }) {
			continue
		}
		for _, piece := range pieces {
			c.used[piece] = true
		}
		return word.String()
	}
}

// pieces returns what a search may match of a word: its stem, or in a script without spaces each pair of characters.
func (l *language) pieces(word string) (pieces []string) {
	const stemLength = 5
	letters := []rune(word)
	if !l.isUnspaced {
		return []string{string(letters[:stemLength])}
	}
	for i := range len(letters) - 1 {
		pieces = append(pieces, string(letters[i:i+2]))
	}
	return pieces
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}
