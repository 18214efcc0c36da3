import java.util.zip.ZipInputStream;

/** Prints the name and length of each entry of a ZIP file, which it reads as a stream. */
void main(String[] arguments) throws IOException {
    try (var zip = new ZipInputStream(Files.newInputStream(Path.of(arguments[0])))) {
        for (var entry = zip.getNextEntry(); entry != null; entry = zip.getNextEntry()) {
            IO.println(entry.getName() + " " + zip.readAllBytes().length);
        }
    }
}
