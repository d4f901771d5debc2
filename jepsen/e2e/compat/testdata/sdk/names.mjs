// Prints the public names of the TypeScript package, one fact a line, for TestSDKNames. The argument is the directory in
// which `make check-sdk-typescript` has staged it. The members of the generated types are left to TestSurface/openapi.
import { createRequire } from "node:module";
import path from "node:path";

const root = path.resolve(process.argv[2]);
const ts = createRequire(root + "/")("typescript");
const { config } = ts.readConfigFile(root + "/tsconfig.json", ts.sys.readFile);
const entry = root + "/src/index.ts";
const program = ts.createProgram([entry], ts.parseJsonConfigFileContent(config, ts.sys, root).options);
const checker = program.getTypeChecker();

function isWritten(declaration) {
  const file = declaration.getSourceFile().fileName;
  return file.startsWith(root + "/src/") && !file.endsWith("/schema.ts");
}

function isPublic(symbol) {
  const hidden = (d) => ts.getCombinedModifierFlags(d) & ts.ModifierFlags.NonPublicAccessibilityModifier;
  return !symbol.name.startsWith("#") && symbol.declarations?.some((d) => isWritten(d) && !hidden(d));
}

// A generated type is printed by its name, so that it may gain members.
function nameGeneratedTypes() {
  const schemas = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entry))).find((s) => s.name === "Schemas");
  for (const schema of checker.getDeclaredTypeOfSymbol(checker.getAliasedSymbol(schemas)).getProperties()) {
    const type = checker.getTypeOfSymbol(schema);
    if (type.getProperties().length > 1 && type.flags & ts.TypeFlags.Object) generated.push([spell(type), `Schemas.${schema.name}`]);
  }
  generated.sort(([a], [b]) => b.length - a.length);
}

const spell = (type) => checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope);
const generated = [];
nameGeneratedTypes();

function describe(type) {
  const whole = spell(type);
  const named = generated.reduce((text, [members, name]) => text.replaceAll(members, name), whole);
  return named === whole ? checker.typeToString(type) : named;
}

// Each alternative of a union has its own line, so that a type may gain one.
function printType(name, type) {
  for (const part of type.isUnion() ? type.types : [type]) console.log(`${name}: ${describe(part)}`);
}

function printSignature(name, signature) {
  signature.parameters.forEach((parameter, position) => {
    const declaration = parameter.valueDeclaration;
    const label = ts.isIdentifier(declaration.name) ? parameter.name : "options";
    console.log(`${name} takes ${label} at ${position}`);
    if (!declaration.dotDotDotToken && !checker.isOptionalParameter(declaration)) console.log(`${name} requires ${label}`);
    // The types of a generic signature have private names. test/types.ts checks what they accept.
    if (!signature.typeParameters) printType(`${name} takes ${label}`, checker.getTypeOfSymbol(parameter));
  });
}

function printMembers(owner, type, isInput) {
  for (const member of type.getProperties().filter(isPublic)) {
    const name = `${owner}.${member.name}`;
    const memberType = checker.getTypeOfSymbol(member);
    console.log(name);
    if (isInput && !(member.flags & ts.SymbolFlags.Optional)) console.log(`${owner} requires ${member.name}`);
    const signatures = memberType.getCallSignatures();
    for (const signature of signatures) printSignature(name, signature);
    if (signatures.length === 0) printType(name, memberType);
  }
}

for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entry)))) {
  const { name } = exported;
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  if (!symbol.declarations) throw new Error(`the export ${name} has no declaration`);
  const isValue = symbol.flags & ts.SymbolFlags.Value && !exported.declarations.some(ts.isTypeOnlyExportDeclaration);
  console.log(name);
  if (isValue) {
    const type = checker.getTypeOfSymbol(symbol);
    console.log(`${name} is a value`);
    for (const signature of [...type.getConstructSignatures(), ...type.getCallSignatures()]) printSignature(name, signature);
    printMembers(`typeof ${name}`, type, false);
  }
  if (symbol.flags & ts.SymbolFlags.Type) printMembers(name, checker.getDeclaredTypeOfSymbol(symbol), !isValue);
}
