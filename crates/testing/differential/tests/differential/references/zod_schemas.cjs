// Prints the schemas that Zod generates, each with Zod's own verdict on every value. The argument is Zod's directory.
'use strict';

const z = require(process.argv[2]);

const Category = z.object({
  name: z.string().min(1),
  get children() {
    return z.array(Category);
  },
});

const TYPES = {
  base64: z.base64(),
  cidrv4: z.cidrv4(),
  cidrv6: z.cidrv6(),
  date: z.iso.date(),
  datetime: z.iso.datetime({ offset: true }),
  domain: z.string().regex(z.regexes.domain),
  duration: z.iso.duration(),
  e164: z.e164(),
  email: z.email(),
  emoji: z.emoji(),
  extendedDuration: z.string().regex(z.regexes.extendedDuration),
  hostname: z.hostname(),
  iban: z.iban(),
  ipv4: z.ipv4(),
  ipv6: z.ipv6(),
  mac: z.mac(),
  rfc5322Email: z.email({ pattern: z.regexes.rfc5322Email }),
  time: z.iso.time(),
  ulid: z.ulid(),
  unicodeEmail: z.email({ pattern: z.regexes.unicodeEmail }),
  uuid: z.uuid(),
  affixes: z.string().startsWith('a').endsWith('.org').includes('@').lowercase(),
  hangul: z.string().regex(/^\p{Script=Hangul}+$/u),
  name: z.string().regex(/^[\p{L} ]{1,128}$/u),
  password: z.string().regex(/^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)(?!.*\s).{8,64}$/),
  template: z.templateLiteral([z.int(), z.enum(['px', 'em'])]),
  int32: z.int32(),
  price: z.number().positive().lt(100).multipleOf(0.25),
  literals: z.literal(['a', 1, null]),
  tuple: z.tuple([z.string(), z.int()], z.boolean()),
  list: z.array(z.hostname()).min(1).max(2),
  record: z.record(z.hostname(), z.int().nullable()),
  strict: z.strictObject({ name: z.string(), wait: z.iso.duration().optional() }),
  union: z.discriminatedUnion('kind', [
    z.object({ kind: z.literal('mail'), to: z.email() }),
    z.object({ kind: z.literal('call'), to: z.e164() }),
  ]),
  recursive: Category,
};

const WORDS = `a a@example.org a.b+c@mail.example.org .a@example.org a..b@example.org a@example é@example.org
  example.org example.org. -a.org a-.org a..org PT5M P1Y2M3DT4H5M6.5S P2W P1W2D P PT P1DT -P1D 2024-02-29 2023-02-29
  2024-02-29T12:00:00Z 2024-02-29T12:00:00.5+02:00 2024-02-29T24:00:00Z 23:59:59.9 23:60 10.0.0.1 256.0.0.1 10.0.0.0/8
  10.0.0.0/33 ::1 2001:db8::1 2001:db8::1::2 2001:db8::/32 +41441234567 +0123 00:1A:2B:3C:4D:5E 00:1a:2B:3C:4D:5E
  CH9300762011623852957 CH0000762011623852957 01ARZ3NDEKTSV4RRFFQ69G5FAV 123e4567-e89b-42d3-a456-426614174000
  123e4567-e89b-92d3-a456-426614174000 AP8= AP8 😀 👩‍👩‍👧 🇨🇭 1️⃣ 1 😀a 한글 Zürich Passw0rdX passw0rdx 12px 1.5px`;

const VALUES = [
  ...WORDS.split(/\s+/),
  ...['', 'Anna Lena', 'example.org\n', 'é'.repeat(128), 'é'.repeat(129), `${'a'.repeat(64)}.org`],
  ...[`${'a.'.repeat(125)}org`, `${'a.'.repeat(126)}org`],
  ...[null, true, 0, 1, -1, 0.3, 99.75, 100, 2 ** 31 - 1, 2 ** 31, -(2 ** 31)],
  ...[[], ['a'], ['a', 1], ['a', 1, true], ['a', 1, 2], ['a', 'b', 'c'], ['-a']],
  ...[{}, { 'example.org': null }, { '-a': 1 }, { name: 'a', wait: 'PT5M' }, { name: 'a', wait: 'PT' }],
  { kind: 'mail', to: 'a@example.org' },
  { kind: 'call', to: 'a@example.org' },
  { name: 'a', children: [{ name: 'b', children: [] }] },
  { name: 'a', children: [{ name: '', children: [] }] },
];

const groups = ['draft-2020-12', 'draft-07', 'draft-04'].flatMap((target) =>
  Object.entries(TYPES)
    // Draft 4 cannot constrain property names.
    .filter(([name]) => target !== 'draft-04' || name !== 'record')
    .map(([name, type]) => ({
      description: `${name} in ${target}`,
      schema: z.toJSONSchema(type, { target, io: 'input' }),
      tests: VALUES.map((data) => ({ data, valid: type.safeParse(data).success })),
    })),
);
console.log(JSON.stringify(groups));
