// Prints the schemas of some Zod models, with Zod's verdict on each sample answer. Run it where zod is installed:
//
//   node zod_cases.mjs > zod.jsonl

import * as z from "zod";

const cat = z.object({ kind: z.literal("cat"), lives: z.int().min(1).max(9) }).meta({ id: "Cat", title: "A cat" });
const dog = z.object({ kind: z.enum(["dog", "puppy"]), name: z.string().nullish() });
const tree = z.object({ name: z.string(), children: z.lazy(() => z.array(tree)).optional() });
const operation = (op) => z.object({ op: z.literal(op), args: z.lazy(() => z.array(expression)) });
const expression = z.union([z.int(), z.discriminatedUnion("op", [operation("+"), operation("*"), operation("min")])]);
const nested = (leaf, levels = 30) => (levels === 0 ? leaf : nested({ args: [leaf, 1], op: "min" }, levels - 1));
const text = (pattern) => z.string().regex(pattern);

// Each model has one member, "value". Its type is followed by samples of it.
const models = {
  cents: [z.number().multipleOf(0.01), 19.99, 0.07, 5, 1234567.89, 19.995],
  tenths: [z.number().multipleOf(0.1).gt(0).lt(1), 0.7, 0.3, 0.25, 0, 1],
  integer: [z.int(), 3, 2 ** 53 - 1, 2 ** 53, 3.5, "3"],
  "sized numbers": [z.tuple([z.uint32(), z.float64()]), [0, 1e308], [-1, 0]],
  length: [z.string().min(2).max(3), "日本語", "a", "four"],
  word: [text(/^\w+$/), "Jose", "José", "abc\n"],
  digits: [text(/^\d+$/), "123", "١٢٣"],
  spaces: [text(/^\S+\s\S+$/), "a b", "山田\u3000太郎", "a\ufeffb", "ab", "a\u3000 b"],
  boundary: [text(/\bcaf\b/), "café", "cafe"],
  escapes: [text(/^[\u4e00-\u9fa5]+$/), "你好", "abc"],
  "code point": [text(/^\u{1F600}+$/u), "😀😀", "😁"],
  surrogates: [text(/^\uD83D\uDE00$/), "😀", "😁"],
  script: [text(/^\p{Script=Greek}+\p{L}$/u), "αβc", "abc"],
  "any character": [text(/^[^]{2}[a-z]$/), "\n\na", "a"],
  flags: [text(/^yes$/i), "YES", "no"],
  lookahead: [text(/^(?=.*\d)(?!.*\s)[\w\-\_]{4,}$/), "ab_1", "abcd", "süß1"],
  backreference: [text(/^(?<c>\w)\k<c>$/), "aa", "ab"],
  affixes: [z.string().startsWith("a.").includes("[ü]").endsWith("$"), "a.[ü]$", "ab[ü]$", "a.ü$"],
  lowercase: [z.string().lowercase(), "straße", "Straße"],
  template: [z.templateLiteral([z.int(), z.enum(["px", "em"])]), "12px", "12pt"],
  email: [z.email(), "ada@example.com", "ada..b@example.com", ".ada@example.com", "ada"],
  uuid: [z.uuid(), "123e4567-e89b-42d3-a456-426614174000", "123"],
  date: [z.iso.date(), "2028-02-29", "2027-02-29"],
  time: [z.iso.datetime({ offset: true, local: true }), "2027-01-09T10:00:00+01:00", "2027-01-09T10:00:00", "today"],
  duration: [z.iso.duration(), "P1DT2H", "P3W", "P", "P1W2D"],
  addresses: [z.tuple([z.ipv4(), z.cidrv4()]), ["192.0.2.1", "192.0.2.0/24"], ["192.0.2.256", "192.0.2.0/24"]],
  hostname: [z.hostname(), "www.example.com", "-a.example"],
  emoji: [z.emoji(), "😀", "👩‍👩‍👧", "a"],
  base64: [z.base64(), "YQ==", "YQ="],
  phone: [z.e164(), "+14155550100", "0415"],
  literal: [z.literal(["a", 1, null]), "a", 1, null, "b"],
  enum: [z.enum(["glücklich", "traurig"]), "glücklich", "froh"],
  default: [z.object({ n: z.number().default(1).describe("A count") }).readonly(), {}, { n: null }],
  union: [z.union([cat, z.array(cat)]), [], { kind: "cat", lives: 9 }, { kind: "cat" }],
  "exclusive union": [z.xor([z.number().min(0), z.number().max(5)]), 9, 3],
  "tagged union": [z.discriminatedUnion("kind", [cat, dog]), { kind: "puppy" }, { kind: "cat", lives: 10 }, { kind: "fish" }, {}],
  intersection: [z.object({ a: z.int() }).and(z.object({ b: z.int() })), { a: 1, b: 2 }, { a: 1 }],
  tree: [tree, { name: "a", children: [{ name: "b" }] }, { name: "a", children: [{}] }],
  "recursive tagged union": [expression, nested(2), nested({ op: "-", args: [] })],
  closed: [z.strictObject({ 都市: z.string() }), { 都市: "東京" }, { 都市: "東京", more: 1 }],
  "other members": [z.object({}).catchall(z.boolean()), { a: true }, { a: 1 }],
  list: [z.array(z.number()).min(1).max(2), [1, 2.5], [], [1, 2, 3]],
  tuple: [z.tuple([z.int(), z.string()]), [1, "a"], [1], [1, "a", 2], ["a", 1]],
  "tuple with a rest": [z.tuple([z.string()], z.int()), ["a", 1, 2], ["a", "b"]],
  record: [z.record(text(/^[a-z]+$/), z.int()), { a: 1 }, { A: 1 }, { a: "b" }],
  "record of an enum": [z.record(z.enum(["a", "b"]), z.int()), { a: 1, b: 2 }, { a: 1 }],
  "any JSON": [z.object({ data: z.json(), no: z.never().optional() }), { data: { a: [null] } }, { data: 1, no: 1 }],
};

// Zod's verdict on these samples does not follow from its schema.
const beyondTheSchema = {
  format: [z.url(), "no URL"],
  "dropped flags": [text(/^ärger.$/is), "ÄRGER\n"],
  refinement: [z.int().refine((n) => n !== 13), 13],
  "rounding error": [z.number().multipleOf(0.1), 0.1 + 0.2],
};

const { major, minor, patch } = z.core.version;
for (const [name, [type, ...samples]] of Object.entries({ ...models, ...beyondTheSchema })) {
  const model = z.object({ value: type });
  const verdicts = samples.map((value) => ({ answer: JSON.stringify({ value }), valid: model.safeParse({ value }).success }));
  // The AI SDK asks for draft-07.
  for (const target of ["draft-2020-12", "draft-07"]) {
    const schema = z.toJSONSchema(model, { io: "input", target });
    const differs = name in beyondTheSchema;
    console.log(JSON.stringify({ name: `${name}, ${target}`, version: `${major}.${minor}.${patch}`, differs, schema, samples: verdicts }));
  }
}
